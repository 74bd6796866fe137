//! Stores trial results under the digests of their builds, so that a gate continues where it stopped, and later gates
//! reuse the trials of the previous release.
//!
//! Trials whose cluster never became ready are not kept. Later gates remember the violations of a candidate.

use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use jiff::Timestamp;
use keyquake_findings::stable_hash;
use keyquake_plan::Plan;
use keyquake_results::write_atomically;
use keyquake_trials::binaries::own_digest;
use keyquake_trials::clock;
use keyquake_trials::progress::warn;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::builds::{GateIdentities, is_previous};
use super::log::{GateTrial, TrialSource, digest};
use crate::compare::samples::BuildSide;

/// The directory of the cache, within the results directory.
pub(super) const DIRECTORY: &str = ".gate-cache";

pub struct GateCache {
    directory: PathBuf,
    /// The keys of the builds, indexed by [`BuildSide`].
    builds: [Option<String>; 2],
    /// The file that holds `opened` until the gate has passed.
    unfinished: PathBuf,
    /// When the first gate of these builds started that has not been followed by a pass.
    pub opened: Timestamp,
    /// When the first process of this gate started. Older trials belong to other gates.
    began: Timestamp,
}

impl GateCache {
    pub fn open(results: &Path, identities: &GateIdentities) -> anyhow::Result<GateCache> {
        // Another build of keyquake may find different violations. A store file needs no key of its own, because it is
        // embedded in each plan. The host has none either, or a rerun elsewhere would forget what the candidate did.
        let directory = results.join(DIRECTORY).join(key(&[&own_digest()?]));
        let mut builds = [identities.candidate.key(), identities.previous.key()];
        if identities.are_identical() {
            // The candidate's trials must not count as those of the previous release.
            builds[1] = builds[1].take().map(|key| key + "\nprevious");
        }
        let [candidate, previous] = builds.each_ref().map(Option::as_deref);
        let of_scripts = identities.candidate.parts.join("\n");
        let name = key(&[
            candidate.unwrap_or(&of_scripts),
            previous.unwrap_or_default(),
        ]);
        let unfinished = directory.join(name + ".unfinished");
        let opened = read(&unfinished).unwrap_or_else(clock::timestamp);
        write(&unfinished, &opened);
        Ok(GateCache {
            began: candidate.map_or_else(clock::timestamp, |_| opened),
            directory,
            builds,
            unfinished,
            opened,
        })
    }

    /// Returns whether rerunning the gate would continue it.
    pub fn can_continue(&self) -> bool {
        self.builds[BuildSide::Candidate as usize].is_some()
    }

    /// Makes the next gate of these builds run every plan again.
    pub fn finish(&self) {
        if let Err(error) = fs::remove_file(&self.unfinished) {
            warn(format_args!(
                "failed to remove {}: {error}",
                self.unfinished.display()
            ));
        }
    }

    /// Returns the trials of every form of a plan, on both builds.
    pub fn trials(&self, name: &str, plan: &Plan) -> Vec<(GateTrial, TrialSource)> {
        let mut all = Vec::new();
        for side in BuildSide::BOTH {
            let stored: Option<Vec<GateTrial>> =
                self.path(side, name, plan).as_deref().and_then(read);
            for one in stored.into_iter().flatten() {
                let source = if one.trial.started < self.began {
                    TrialSource::EarlierGate
                } else {
                    TrialSource::SameGate
                };
                // A candidate that has passed is the previous release of later gates.
                all.push((GateTrial { side, ..one }, source));
            }
        }
        all
    }

    /// Adds a result, unless it has neither a verdict nor a finding. The cause of such a failure is often the host.
    pub fn add(&self, plan: &Plan, result: &GateTrial) {
        if let Some(path) = self.path(result.side, &result.name, plan)
            && !result.trial.failed_to_run()
        {
            let mut all: Vec<GateTrial> = read(&path).unwrap_or_default();
            all.push(result.clone());
            write(&path, &all);
        }
    }

    fn path(&self, side: BuildSide, name: &str, plan: &Plan) -> Option<PathBuf> {
        let build = |side: BuildSide| self.builds[side as usize].as_deref();
        let is_upgrade = plan.releases().iter().any(|release| is_previous(release));
        let other = if is_upgrade {
            build(BuildSide::Previous)?
        } else {
            ""
        };
        let key = key(&[build(side)?, other, name, &digest(plan).ok()?]);
        Some(self.directory.join(key + ".json"))
    }
}

pub(super) fn key(parts: &[&str]) -> String {
    format!("{:016x}", stable_hash(parts.join("\0").as_bytes()))
}

/// Reads a file of the cache. Damage only causes a warning, because the trials can be rerun.
pub(super) fn read<T: DeserializeOwned>(path: &Path) -> Option<T> {
    match fs::read(path).and_then(|bytes| serde_json::from_slice(&bytes).map_err(io::Error::other))
    {
        Ok(value) => Some(value),
        Err(error) if error.kind() == ErrorKind::NotFound => None,
        Err(error) => {
            warn(format_args!(
                "failed to read {}: {error}; its trials will be rerun",
                path.display()
            ));
            None
        }
    }
}

pub(super) fn write(path: &Path, value: &impl Serialize) {
    let write = || -> anyhow::Result<()> {
        fs::create_dir_all(path.with_file_name(""))?;
        Ok(write_atomically(path, &serde_json::to_vec(value)?)?)
    };
    if let Err(error) = write() {
        warn(format_args!(
            "failed to cache {}: {error:#}",
            path.display()
        ));
    }
}
