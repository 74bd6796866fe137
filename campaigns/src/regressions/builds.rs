//! Keeps the last tested build of each store in the results directory.
//!
//! A campaign copies its build to `next` when it starts, because the original may be overwritten at any time. `next`
//! replaces `last` once the build has been tested, so there are never more than two copies.

use std::collections::BTreeSet;
use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use anyhow::Context;
use jiff::Timestamp;
use keyquake_docker::ImageSource;
use keyquake_findings::stable_hash;
use keyquake_plan::Programs;
use keyquake_results::write_atomically;
use keyquake_runner::with_causes;
use keyquake_systems::SystemName;
use keyquake_trials::binaries::own_digest;
use keyquake_trials::clock;
use keyquake_trials::progress::warn;
use keyquake_trials::work_dir::{discard, remove};
use serde::{Deserialize, Serialize};

use crate::campaign::build_change::BuildChange;
use crate::campaign::file::CampaignFile;
use crate::findings::investigation::NamedBuild;
use crate::findings::retention::BUILDS;
use crate::gate::identity::{BuildIdentity, image, short_name, version};

const LAST: &str = "last";
const NEXT: &str = "next";
const MANIFEST: &str = "build.json";

#[derive(Serialize, Deserialize)]
struct BuildManifest {
    /// The parts of the [`BuildIdentity`].
    identity: BTreeSet<String>,
    /// The seeded bugs in the campaign file, which count as part of the build.
    bugs: BTreeSet<String>,
    /// The source of each release, or of all other releases.
    sources: Vec<(Option<String>, KeptSource)>,
    tested_until: Timestamp,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
enum KeptSource {
    /// A path relative to the manifest.
    Binary(PathBuf),
    Image(String),
}

/// The last tested build, if it differs from the current one.
pub struct PreviousBuild {
    pub programs: Programs,
    /// The seeded bugs that only the current build has.
    pub added_bugs: BTreeSet<String>,
    pub tested_until: Timestamp,
    /// Whether `programs` are known to run that build. The targets of scripts, shared libraries, adapters and keyquake
    /// itself are not copied.
    pub is_exact: bool,
}

pub struct KeptBuilds {
    dir: PathBuf,
    system: SystemName,
    programs: Programs,
    identity: BuildIdentity,
    current: BuildManifest,
    /// The subdirectory that holds the current build, unless it could not be copied.
    location: Option<&'static str>,
    pub change: BuildChange,
    pub previous: Option<PreviousBuild>,
}

impl KeptBuilds {
    /// Compares a campaign's build with the last one, and copies it. The caller must have locked the work directory.
    pub fn open(
        results: &Path,
        file: &CampaignFile,
        programs: &Programs,
    ) -> anyhow::Result<KeptBuilds> {
        let (system, programs) = (file.system, programs.or_on_path(file.system)?);
        let name = format!("{:016x}", stable_hash(system.to_string().as_bytes()));
        let identity = identify(system, &programs)?;
        let mut builds = KeptBuilds {
            dir: std::path::absolute(results.join(BUILDS).join(name))?,
            current: BuildManifest {
                identity: identity.parts.iter().cloned().collect(),
                bugs: file.combine.seeded_bugs().map(str::to_owned).collect(),
                sources: Vec::new(),
                tested_until: clock::timestamp(),
            },
            system,
            programs,
            identity,
            location: None,
            change: BuildChange::First,
            previous: None,
        };
        if let Err(error) = builds.compare() {
            warn(format_args!(
                "{}; this campaign cannot detect regressions",
                with_causes(&error)
            ));
        }
        if let Err(error) = builds.copy() {
            warn_not_kept(&error);
        }
        Ok(builds)
    }

    fn compare(&mut self) -> anyhow::Result<()> {
        let dir = self.dir.join(LAST);
        let failed = || format!("failed to read the last tested build in {}", dir.display());
        let last: BuildManifest = match fs::read(dir.join(MANIFEST)) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
            json => serde_json::from_slice(&json.with_context(failed)?).with_context(failed)?,
        };
        if (&last.identity, &last.bugs) == (&self.current.identity, &self.current.bugs) {
            self.change = if self.identity.is_fixed {
                BuildChange::Unchanged
            } else {
                BuildChange::Unknown
            };
            return Ok(());
        }
        self.change = BuildChange::Changed;
        let mut programs = Programs::default();
        for (release, source) in last.sources {
            programs.add(
                release.as_deref(),
                match source {
                    KeptSource::Binary(path) => ImageSource::Program(dir.join(path)),
                    KeptSource::Image(id) => ImageSource::Named(id),
                },
            );
        }
        let restored = identify(self.system, &programs).with_context(failed)?;
        self.previous = Some(PreviousBuild {
            programs,
            added_bugs: &self.current.bugs - &last.bugs,
            tested_until: last.tested_until,
            is_exact: restored.is_fixed && BTreeSet::from_iter(restored.parts) == last.identity,
        });
        Ok(())
    }

    fn copy(&mut self) -> anyhow::Result<()> {
        let next = self.dir.join(NEXT);
        remove(&next)?;
        fs::create_dir_all(&next)
            .with_context(|| format!("failed to create {}", next.display()))?;
        // An identity starts with `RELEASE=DIGEST` for each source.
        for ((release, source), part) in self.programs.all().zip(&self.identity.parts) {
            let digest = part.split_once('=').map_or(&**part, |(_, digest)| digest);
            let kept = match source {
                ImageSource::Named(name) => KeptSource::Image(
                    image(name).map_or_else(|| name.clone(), |image| image.id().to_owned()),
                ),
                ImageSource::Program(path) => {
                    // Keep the file name, because a multi-call binary depends on it.
                    let dir = PathBuf::from(digest.replace(':', "-"));
                    let copy = dir.join(path.file_name().unwrap_or_default());
                    if !next.join(&copy).exists() {
                        // The directory is named after the digest, so an unchanged build needs no second copy.
                        let (last, new) = (self.dir.join(LAST).join(&copy), next.join(&copy));
                        fs::create_dir_all(next.join(dir))
                            .and_then(|()| {
                                fs::hard_link(last, &new)
                                    .or_else(|_| fs::copy(path, &new).map(drop))
                            })
                            .with_context(|| {
                                format!("failed to copy {} to {}", path.display(), next.display())
                            })?;
                    }
                    KeptSource::Binary(copy)
                }
            };
            self.current
                .sources
                .push((release.map(str::to_owned), kept));
        }
        self.location = Some(NEXT);
        Ok(())
    }

    /// Returns the current build, under its `given` name, or else the versions or digests of its binaries and images.
    pub fn named(&self, given: Option<&str>) -> NamedBuild {
        let parts = Vec::from_iter(
            self.identity
                .parts
                .iter()
                .chain(&self.current.bugs)
                .cloned(),
        );
        let versions: Option<Vec<_>> = self
            .programs
            .all()
            .map(|(_, source)| version(source))
            .collect();
        let version = versions
            .map(|all| all.join(", "))
            .filter(|text| !text.is_empty());
        let key = short_name(&parts);
        NamedBuild {
            name: (given.map(str::to_owned).or(version)).unwrap_or_else(|| key.clone()),
            key,
        }
    }

    /// Returns the digests of the current build's binaries and images.
    pub fn digests(&self) -> impl Iterator<Item = &str> {
        let parts = self.identity.parts.iter().take(self.programs.all().count());
        parts.filter_map(|part| Some(part.split_once('=')?.1))
    }

    /// Returns whether the build has been modified or removed since the campaign started, and updates `change`.
    pub fn detect_replacement(&mut self) -> bool {
        // If only `is_fixed` explains a difference, a busy container engine has failed to respond.
        let is_same =
            |now: BuildIdentity| now == self.identity || now.is_fixed != self.identity.is_fixed;
        if !identify(self.system, &self.programs).is_ok_and(is_same) {
            self.change = BuildChange::Replaced;
        }
        self.change == BuildChange::Replaced
    }

    /// Makes the current build the one that later campaigns compare with.
    pub fn mark_tested(&mut self) {
        let Some(location) = self.location.take() else {
            return;
        };
        self.current.tested_until = clock::timestamp();
        let (dir, last) = (self.dir.join(location), self.dir.join(LAST));
        let store = || {
            write_atomically(
                &dir.join(MANIFEST),
                &serde_json::to_vec_pretty(&self.current)?,
            )?;
            if location == NEXT {
                remove(&last)?;
                fs::rename(&dir, &last)?;
            }
            anyhow::Ok(())
        };
        match store().with_context(|| format!("failed to write {}", last.display())) {
            Ok(()) => self.location = Some(LAST),
            Err(error) => warn_not_kept(&error),
        }
    }

    /// Deletes the copy of a build that does not count as tested.
    pub fn end(self) {
        discard(&self.dir.join(NEXT));
    }
}

fn warn_not_kept(error: &anyhow::Error) {
    warn(format_args!(
        "{}; later campaigns cannot compare their build with this one",
        with_causes(error)
    ));
}

fn identify(system: SystemName, programs: &Programs) -> anyhow::Result<BuildIdentity> {
    let store = keyquake_systems::facts(system);
    if store.is_built_in && programs.all().next().is_none() {
        return Ok(BuildIdentity {
            parts: vec![format!("={}", own_digest()?)],
            is_fixed: true,
        });
    }
    BuildIdentity::of(programs, &store.adapter_paths)
}
