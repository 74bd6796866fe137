//! Caches the trial results (samples) of a build under the build's digest, so that a later gate can resume an
//! unfinished comparison.

use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use anyhow::Context;
use keyquake_docker::ImageSource;
use keyquake_findings::stable_hash;
use keyquake_plan::Programs;
use keyquake_runner::with_causes;
use keyquake_trials::binaries::{digests, own_digest};
use keyquake_trials::progress::warn;

use super::samples::BuildSample;

/// The directory of all caches, within the results directory.
const DIRECTORY: &str = ".gate-cache";

/// The cached trial results of one build, with one file per plan.
#[derive(PartialEq, Eq)]
pub struct SampleCache {
    directory: PathBuf,
}

impl SampleCache {
    /// Returns the cache of a build, or `None` if no digest identifies the build. That is the case for a binary from
    /// the `PATH` and for an image tag, which can change at any time.
    pub fn of(results: &Path, binaries: &Programs) -> anyhow::Result<Option<SampleCache>> {
        let mut digests = digests(binaries)?;
        let is_tag = |source: &ImageSource| matches!(source, ImageSource::Named(name) if !name.contains("sha256:"));
        if digests.is_empty() || binaries.all().any(|(_, source)| is_tag(source)) {
            return Ok(None);
        }
        digests.sort();
        // A different build of keyquake may find different violations.
        digests.push(own_digest()?);
        let key = stable_hash(digests.join("\n").as_bytes());
        let directory = results.join(DIRECTORY).join(format!("{key:016x}"));
        Ok(Some(SampleCache { directory }))
    }

    /// Returns the cached trial results of a plan. An unreadable file only causes a warning, because the trials can be
    /// rerun.
    pub fn read(&self, plan: &str) -> Vec<BuildSample> {
        let path = self.path(plan);
        let samples = match fs::read(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Vec::new(),
            Err(error) => Err(error.to_string()),
            Ok(bytes) => serde_json::from_slice(&bytes).map_err(|error| error.to_string()),
        };
        samples.unwrap_or_else(|error| {
            warn(format_args!(
                "failed to read {}: {error}; its trials will be rerun",
                path.display()
            ));
            Vec::new()
        })
    }

    /// Returns cached trial results from all plans, such that every violation seen in this build appears in at least
    /// one of them.
    pub fn examples(&self) -> Vec<BuildSample> {
        let files = fs::read_dir(&self.directory)
            .into_iter()
            .flatten()
            .flatten();
        let plans = files
            .filter_map(|file| Some(file.file_name().to_str()?.strip_suffix(".json")?.to_owned()));
        let mut examples: Vec<BuildSample> = Vec::new();
        for sample in plans.flat_map(|plan| self.read(&plan)) {
            let is_new = |(_, violation)| examples.iter().all(|known| known.extent(violation) == 0);
            if sample.violations().any(is_new) {
                examples.push(sample);
            }
        }
        examples
    }

    /// Replaces the cached trial results of a plan. A failure only prints a warning.
    pub fn write(&self, plan: &str, samples: &[BuildSample]) {
        let path = self.path(plan);
        let write = || {
            let temporary = path.with_extension("part");
            fs::create_dir_all(&self.directory)?;
            fs::write(&temporary, serde_json::to_vec(samples)?)?;
            fs::rename(&temporary, &path)
        };
        if let Err(error) = write().with_context(|| format!("failed to write {}", path.display())) {
            warn(with_causes(&error));
        }
    }

    fn path(&self, plan: &str) -> PathBuf {
        self.directory.join(format!("{plan}.json"))
    }
}

#[cfg(test)]
mod tests {
    use keyquake_trials::binaries::parse;

    use super::*;

    #[test]
    fn the_key_includes_the_digest_of_keyquake() {
        let build = parse(&[], &["store@sha256:1".to_owned()]).unwrap();
        let cache = SampleCache::of(Path::new("runs"), &build).unwrap().unwrap();
        let key = stable_hash(format!("=store@sha256:1\n{}", own_digest().unwrap()).as_bytes());
        assert!(cache.directory.ends_with(format!("{key:016x}")));
    }
}
