//! The job that a process belongs to, and its shard.

use std::path::Path;
use std::time::Instant;

use anyhow::{Context, bail, ensure};
use keyquake_results::counted;
use keyquake_trials::progress::note;
use keyquake_trials::{JobShard, Shard, clock};

use super::engine::EngineVariables;
use super::kind::JobKind;
use super::place::SharedPlace;

/// A process of a job with a share.
#[derive(Clone)]
pub struct SharedJob {
    /// The place of the share, as the user wrote it.
    pub place: String,
    /// The name of the campaign file, without its ending.
    pub campaign: String,
    pub part: JobShard,
    /// What tells the shard: an option, or a variable of the environment.
    pub told_by: Option<&'static str>,
    /// Whether another process with the same job and shard is this one, run again.
    pub is_one_of_its_kind: bool,
}

impl SharedJob {
    /// Determines the job that runs `file`. The job scheduler's variables supply a missing `shard` or `name`.
    pub fn new(
        place: &str,
        shard: Option<Shard>,
        name: Option<&str>,
        file: &Path,
    ) -> anyhow::Result<SharedJob> {
        let environment = EngineVariables::of_this_process();
        let told = match shard {
            Some(shard) => Some((shard, "--shard")),
            None => environment.shard()?,
        };
        let campaign = plain(&file.file_stem().unwrap_or_default().to_string_lossy());
        let id = environment.job();
        let is_one_of_its_kind = told.is_some() || id.is_some() || name.is_some();
        let job = match name {
            Some(job) => {
                ensure!(
                    plain(job) == job && !job.is_empty(),
                    "--job {job:?} can't be used: a name has letters, digits, `.`, `_` and `-`"
                );
                job.to_owned()
            }
            None => {
                let id = id.unwrap_or_else(|| clock::timestamp().strftime("%Y-%m-%d").to_string());
                format!("{campaign}-{}", plain(&id))
            }
        };
        let shard = told.map_or(Shard::WHOLE, |(shard, _)| shard);
        Ok(SharedJob {
            place: place.to_owned(),
            campaign,
            part: JobShard { job, shard },
            told_by: told.map(|(_, source)| source),
            is_one_of_its_kind,
        })
    }

    /// Refuses the name of a job of another kind: `keyquake merge` could not tell them apart.
    pub fn check_name(&self, place: &SharedPlace, own: JobKind) -> anyhow::Result<()> {
        let job = &self.part.job;
        let mut others = JobKind::ALL.into_iter().filter(|kind| *kind != own);
        let taken = others.find(|kind| {
            // A share that can't be reached is told of when something is written there.
            let objects = place.list(&format!("{}/{job}", kind.folder()));
            objects.is_ok_and(|objects| !objects.is_empty())
        });
        match taken {
            Some(kind) => bail!(
                "the share {} has a {kind} named {job}: give this {own} another name (--job)",
                place.name()
            ),
            None => Ok(()),
        }
    }

    /// Prints which shard this is. `trials` were read from the share, which took the time since `began`.
    pub fn tell(&self, trials: usize, began: Instant) {
        let JobShard { job, shard } = &self.part;
        let told_by = (self.told_by).map_or(String::new(), |source| format!(" (by {source})"));
        note(format_args!(
            "shard {shard}{told_by} of job {job}: {} from the share {}, read in {:.1} s",
            counted(trials as u64, "trial"),
            self.place,
            began.elapsed().as_secs_f64()
        ));
    }

    /// Judges the end of a shard. `brought` has the reason if not all of its results are in the share.
    ///
    /// # Errors
    /// When the job lacks something of this shard. The exit code lets engines run it again.
    pub fn check_end(&self, brought: anyhow::Result<()>, is_done: bool) -> anyhow::Result<()> {
        let JobShard { job, shard } = &self.part;
        let ended = brought.and_then(|()| {
            // Without a name of its own, a process that was ended by hand is not run again.
            ensure!(
                is_done || !self.is_one_of_its_kind,
                "it was stopped before its end"
            );
            Ok(())
        });
        ended.with_context(|| format!("run shard {shard} of job {job} again"))
    }
}

/// A name that is the same in every store of objects.
fn plain(name: &str) -> String {
    let is_plain = |letter: char| letter.is_ascii_alphanumeric() || "._-".contains(letter);
    let letters = name.chars();
    letters
        .map(|letter| if is_plain(letter) { letter } else { '-' })
        .collect()
}
