//! The rewrite job, which removes everything that is encrypted with an inactive key from this node's disk.
//!
//! The job runs on the consensus thread, so it never races with applied entries. It first re-encrypts the rows in small
//! batches. It then takes a snapshot and recreates the log and the state database, because their journals and the older
//! snapshots still contain the old ciphertext.

use std::time::{Duration, Instant};

use super::Driver;
use crate::bugs::{self, Bug};
use crate::consensus::EngineError;
use crate::consensus::handle::Responder;
use crate::fsm::FsmError;

/// The pause between two batches, which limits the job's rate.
const PAUSE: Duration = Duration::from_millis(10);
/// The delay between reading and writing a batch of rows, for the seeded bugs that separate the two.
const SEEDED_PAUSE: Duration = Duration::from_millis(100);

/// A rewrite job in progress.
pub(super) struct RewriteJob {
    responders: Vec<Responder<()>>,
    next_batch: Instant,
}

impl Driver {
    pub(super) fn start_rewrite(&mut self, responder: Responder<()>) {
        let job = self.rewrite.get_or_insert_with(|| {
            tracing::info!("rewrite started");
            RewriteJob {
                responders: Vec::new(),
                next_batch: Instant::now(),
            }
        });
        job.responders.push(responder);
    }

    /// Rewrites the next batch if it is due, and finishes the job after the last one.
    pub(super) fn continue_rewrite(&mut self, now: Instant) -> Result<(), EngineError> {
        // Wait until this process is registered for the active keys, because it would otherwise encrypt with an older
        // key. Also wait for log replay to catch up with the sidecar, because the state may list outdated active keys
        // until then.
        let is_ready = |driver: &Self| {
            driver.encryption.missing_registrations().is_empty()
                && driver.fsm.keys().raft_applied_index >= driver.encryption.sidecar_index()
        };
        if self.rewrite.as_ref().is_none_or(|job| now < job.next_batch) || !is_ready(self) {
            return Ok(());
        }
        let is_done = self.fsm.rewrite_batch()? && self.can_take_snapshot();
        if is_done && !bugs::acts(Bug::RetireCountsLiveRows) {
            self.purge()?;
        }
        if let Some(job) = self.rewrite.take_if(|_| is_done) {
            tracing::info!(index = self.applied, "rewrite finished");
            for responder in job.responders {
                let _ = responder.send(Ok(()));
            }
        }
        if let Some(job) = &mut self.rewrite {
            let is_seeded = bugs::on(Bug::CursorBeforeRows) || bugs::on(Bug::RewriteRevivesRows);
            job.next_batch = now + if is_seeded { SEEDED_PAUSE } else { PAUSE };
        }
        Ok(())
    }

    /// Replaces every file that may contain old ciphertext. After a crash at any point, the node starts from the new
    /// snapshot or from its previous files.
    fn purge(&mut self) -> Result<(), EngineError> {
        let metadata = self.snapshot_metadata()?;
        let index = metadata.index;
        self.fsm.write_snapshot(&self.fsm.snapshot(), index)?;
        let log = self.node.mut_store();
        log.compact(metadata)?;
        log.start_generation()?;
        self.fsm
            .files()
            .remove_before(index)
            .map_err(FsmError::from)?;
        Ok(self.fsm.recreate(index)?)
    }
}
