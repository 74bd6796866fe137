//! Counts what happened to a cluster's nodes: crashes, restarts, snapshots, mixed builds and operator steps.

mod acknowledged;
#[cfg(test)]
mod cases;
mod crashes;
mod evidence;
mod mixed;
mod raft_log;
mod restarts;
mod snapshots;
mod steps;

use std::cmp::Ordering;

use keyquake_nemesis::FaultKind;
use keyquake_operator::{Call, KeyStep};
use keyquake_plan::Plan;
use keyquake_record::RecordedRun;
use keyquake_results::RunDir;

#[cfg(test)]
pub use self::cases::cases;
pub(crate) use self::crashes::Role;
use self::evidence::{Evidence, InitialSetup, Recovery};
use self::snapshots::Install;
use super::tally::SituationCount;

/// The evidence about the nodes of a finished run.
///
/// A process *served* if it acknowledged a client's operation, or if it passed the store's readiness check and did not
/// exit with an error. A *restart with keys* is any start of a node except its first, one that joins the cluster, and
/// one that is expected to fail. If the store can encrypt, the node must have had keys on its disk. Such a restart is
/// `reached` if the process served, and `unrecovered` if it did not, unless it was stopped first.
pub struct ClusterEvents(Evidence);

impl ClusterEvents {
    pub fn read(dir: &RunDir, plan: &Plan, run: &RecordedRun) -> Self {
        let setup = dir.read_run().map(InitialSetup::of).unwrap_or_default();
        Self(Evidence::read(plan, run, setup))
    }

    /// Counts the crashes that a step recorded between the commit of its change and the node's sidecar write, by the
    /// node's role when the step started. They are `unrecovered` unless the node's next process served. A rotation
    /// counts only if a write had been acknowledged under its envelope.
    ///
    /// [`Call::RotateStorage`] also denotes `rotate-key`. An online rotation must have changed the key, the crash
    /// must have started while the request was in flight, and a crashed leader must not have responded. In a rotation by
    /// restarts, the node must have been starting with the next key.
    pub(crate) fn crashes_during(
        &self,
        call: Call,
        crash: &FaultKind,
        role: Role,
    ) -> SituationCount {
        tally(crashes::during(&self.0, call, crash, role))
    }

    /// Counts the restarts with keys before any write that may have succeeded. The probe writes too, so it must be off.
    pub fn empty_restarts(&self) -> SituationCount {
        tally(restarts::while_empty(&self.0))
    }

    /// Counts the restarts with keys after the end of a step that confirmed a rotation.
    pub fn restarts_after_rotation(&self) -> SituationCount {
        tally(restarts::after_rotation(&self.0))
    }

    /// Counts the restarts with keys after the node logged a compaction, or after a copy of its disk had a snapshot.
    pub fn restarts_after_compaction(&self) -> SituationCount {
        tally(restarts::after_compaction(&self.0))
    }

    /// Counts the restarts with keys after the store accepted the retirement of a key.
    pub fn restarts_after_retirement(&self) -> SituationCount {
        tally(restarts::after_retirement(&self.0))
    }

    /// Counts the snapshots from a peer that nodes logged during the workloads. An install is `unrecovered` if the
    /// process failed within a second, and does not count if a fault crashed it in that time.
    pub fn snapshot_installs(&self) -> SituationCount {
        self.installs(|_| true)
    }

    /// Counts the installs that covered a bootstrap, cutover or rotation. Its log index must be above the node's commit
    /// index and within the snapshot. If the store logs no indexes, the node must have been down for the entire step, and
    /// must have installed the snapshot right after its next start.
    pub fn keys_from_snapshot(&self) -> SituationCount {
        self.installs(|install| install.covers_keys(&self.0))
    }

    /// Like [`Self::keys_from_snapshot`], for an accepted change of another node's membership.
    pub fn members_from_snapshot(&self) -> SituationCount {
        self.installs(|install| install.covers_members(&self.0))
    }

    /// Counts the leaderships in which a write was sent and acknowledged while another serving node ran a newer build.
    /// Two names for the same external binary or image are one build.
    pub fn older_build_leads(&self) -> SituationCount {
        mixed::leaders_with_build(&self.0, Ordering::Less).into()
    }

    /// Like [`Self::older_build_leads`], while another node ran an older build.
    pub fn newer_build_leads(&self) -> SituationCount {
        mixed::leaders_with_build(&self.0, Ordering::Greater).into()
    }

    /// Like [`Self::older_build_leads`], while another node ran with other encryption flags than the leader.
    pub fn differing_flags(&self) -> SituationCount {
        mixed::leaders_with_other_flags(&self.0).into()
    }

    /// Counts the nodes on which a power loss kept only part of an unsynced write to the log, according to the simulated
    /// disk. They are `unrecovered` unless the node's next process served.
    pub fn torn_log_records(&self) -> SituationCount {
        tally(crashes::with_torn_log(&self.0))
    }

    /// Counts the starts that were refused with a named error, if a refusal was expected and the KMS was not the reason.
    pub fn refused_starts(&self) -> SituationCount {
        steps::refused_starts(&self.0).into()
    }

    /// Counts the valid rotation requests that reached the store during a KMS fault. The fault must have affected the
    /// recipient, unless the key changed, in which case every node needs the KMS.
    pub fn rotations_without_kms(&self) -> SituationCount {
        steps::rotations_without_kms(&self.0).into()
    }

    /// Counts the `split` steps after which the store listed the new range.
    pub fn splits(&self) -> SituationCount {
        steps::splits(&self.0).into()
    }

    /// Counts the accepted membership changes that started a node after a write had been acknowledged, if it served.
    pub fn joined_members(&self) -> SituationCount {
        tally(steps::joins(&self.0))
    }

    /// Counts the steps of a key's life that followed an acknowledged write, except in a first start. A crash must have
    /// hit a file operation. They are `unrecovered` if a start had a wrong outcome.
    pub fn key_steps(&self, step: KeyStep) -> SituationCount {
        tally(steps::key_steps(&self.0, step))
    }

    fn installs(&self, is_counted: impl Fn(&Install<'_>) -> bool) -> SituationCount {
        let counted = snapshots::installs(&self.0).filter(is_counted);
        tally(counted.map(|install| install.recovery))
    }
}

fn tally(recoveries: impl IntoIterator<Item = Recovery>) -> SituationCount {
    let mut tally = SituationCount::default();
    for recovery in recoveries {
        tally.reached += u32::from(recovery == Recovery::Served);
        tally.unrecovered += u32::from(recovery == Recovery::Failed);
    }
    tally
}
