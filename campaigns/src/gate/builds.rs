//! The two builds of a gate: which binaries a trial runs, and what identifies them.

use std::collections::BTreeSet;
use std::path::PathBuf;

use anyhow::{Context, ensure};
use keyquake_docker::ImageSource;
use keyquake_plan::version::split_build;
use keyquake_plan::{Plan, Programs};
use keyquake_results::digest_file;
use keyquake_runner::{HostSupport, RunError, is_script};
use keyquake_trials::binaries::digests;

use super::identity::{BuildIdentity, version};
use super::suite::PREVIOUS_BUILD;
use crate::compare::samples::BuildSide;

pub struct GateBuilds {
    pub candidate: Programs,
    pub previous: Option<Programs>,
}

/// The identities of both builds at the start of a gate.
pub struct GateIdentities {
    pub candidate: BuildIdentity,
    /// Empty if there is no previous release.
    pub previous: BuildIdentity,
    /// Whether all plans test the store that is built into keyquake.
    is_built_in: bool,
    adapter: Vec<PathBuf>,
}

impl GateIdentities {
    pub fn of(&self, side: BuildSide) -> &BuildIdentity {
        match side {
            BuildSide::Candidate => &self.candidate,
            BuildSide::Previous => &self.previous,
        }
    }

    /// Returns whether both builds consist of the same files. Compiled launchers can still start different stores.
    pub fn are_identical(&self) -> bool {
        self.previous.is_fixed && self.previous.key() == self.candidate.key()
    }

    /// Returns whether an earlier process with the same identities must have tested the same builds.
    pub fn are_fixed(&self) -> bool {
        self.is_built_in
            || self.candidate.is_fixed && (self.previous.is_fixed || self.previous.parts.is_empty())
    }
}

/// Returns whether a release name in a plan refers to the previous release.
pub(super) fn is_previous(release: &str) -> bool {
    split_build(release).1 == Some(PREVIOUS_BUILD)
}

impl GateBuilds {
    /// Returns the binaries and images of a trial. A release such as `1.4@previous` is the previous release on both
    /// sides, so the control for an upgrade is an upgrade from the previous release to itself.
    pub fn programs(&self, plan: &Plan, side: BuildSide) -> Programs {
        let Some(previous) = &self.previous else {
            return self.candidate.clone();
        };
        let mut programs = match side {
            BuildSide::Candidate => self.candidate.clone(),
            BuildSide::Previous => previous.clone(),
        };
        for name in plan.releases() {
            if let (release, Some(PREVIOUS_BUILD)) = split_build(&name)
                && let Some(source) = previous.of(release)
            {
                programs.add(Some(&name), source.clone());
            }
        }
        programs
    }

    /// Fails if a binary is missing, so that no trial runs with a build that the user did not mean.
    pub fn identify<'a>(
        &self,
        plans: impl Iterator<Item = &'a Plan> + Clone,
    ) -> anyhow::Result<GateIdentities> {
        let mut stores = plans
            .clone()
            .map(|plan| keyquake_systems::facts(plan.cluster.system));
        let adapter = Vec::from_iter(BTreeSet::from_iter(
            stores.clone().flat_map(|store| store.adapter_paths.clone()),
        ));
        let previous = self.previous.clone().unwrap_or_default();
        let identities = GateIdentities {
            candidate: BuildIdentity::of(&self.candidate, &adapter).context("invalid candidate")?,
            previous: BuildIdentity::of(&previous, &adapter).context("invalid previous release")?,
            is_built_in: self.candidate.all().next().is_none()
                && stores.all(|store| store.is_built_in),
            adapter,
        };
        for plan in plans
            .clone()
            .filter(|_| self.candidate.all().next().is_none())
        {
            let system = plan.cluster.system;
            let store = keyquake_systems::facts(system);
            let needs_build = if store.is_built_in {
                self.previous.is_some()
            } else {
                store.needs_binaries
            };
            ensure!(
                !needs_build,
                "the gate has no candidate build of the store `{system}`; pass --binary or --image, or set `binary` in \
                 the gate file"
            );
            system.on_path()?;
        }
        Ok(identities)
    }

    /// Fails if the runtime of one of the plans is unavailable, or cannot start one of the builds.
    pub fn check<'a>(
        &self,
        plans: impl Iterator<Item = &'a Plan>,
        host: &HostSupport,
    ) -> Result<(), RunError> {
        let mut checked = Vec::new();
        for (system, runtime) in plans.map(|plan| (plan.cluster.system, plan.cluster.runtime)) {
            if checked.contains(&(system, runtime)) {
                continue;
            }
            checked.push((system, runtime));
            // An unavailable runtime is not the fault of either build.
            host.check_builds(&Programs::default(), system, runtime)?;
            let previous = self
                .previous
                .iter()
                .map(|build| (build, "invalid previous release"));
            for (build, context) in [(&self.candidate, "invalid candidate")]
                .into_iter()
                .chain(previous)
            {
                let checked = host.check_builds(build, system, runtime);
                checked.map_err(|error| error.context(context))?;
            }
        }
        Ok(())
    }

    /// Fails if a build has been replaced since the gate started. Its trials would count for the wrong build.
    pub fn ensure_unchanged(&self, identities: &GateIdentities) -> anyhow::Result<()> {
        let previous = self
            .previous
            .iter()
            .map(|programs| (BuildSide::Previous, programs));
        for (side, programs) in previous.chain([(BuildSide::Candidate, &self.candidate)]) {
            let initial = identities.of(side);
            let is_unchanged = match BuildIdentity::of(programs, &identities.adapter) {
                Ok(now) if now.is_fixed == initial.is_fixed => now == *initial,
                // A busy container engine may have failed to respond.
                _ => digests(programs).is_ok_and(|now| {
                    now.iter()
                        .zip(programs.all())
                        .filter(|(_, (_, source))| matches!(source, ImageSource::Program(_)))
                        .all(|(part, _)| initial.parts.contains(part))
                }),
            };
            ensure!(
                is_unchanged,
                "a file or image of the {side} was modified or removed while the gate was running; run the gate again \
                 on a copy that does not change"
            );
        }
        Ok(())
    }

    /// Returns whether any build is given as an image.
    pub fn has_images(&self) -> bool {
        let mut all = self
            .previous
            .iter()
            .chain([&self.candidate])
            .flat_map(Programs::all);
        all.any(|(_, source)| matches!(source, ImageSource::Named(_)))
    }
}

/// Describes a build for the report, or returns `None` if no binary or image was given.
pub fn describe(programs: &Programs) -> Option<String> {
    let parts = Vec::from_iter(programs.all().map(|(release, source)| {
        let release = release.map_or(String::new(), |release| format!("{release}="));
        let version = version(source).map_or(String::new(), |version| format!("{version}, "));
        match source {
            ImageSource::Named(name) => format!("{release}{name} ({version}image)"),
            ImageSource::Program(path) if is_script(path) => {
                format!("{release}{} (script)", path.display())
            }
            ImageSource::Program(path) => {
                let digest = digest_file(path).unwrap_or_default();
                format!("{release}{} ({version}{digest:.19})", path.display())
            }
        }
    }));
    (!parts.is_empty()).then(|| parts.join(", "))
}

#[cfg(test)]
mod tests {
    use keyquake_trials::binaries::parse;

    use super::*;

    #[test]
    fn a_replaced_binary_is_an_error() {
        let dir = tempfile::tempdir().unwrap();
        let build = |name: &str, text: &str| {
            let path = dir.path().join(name);
            std::fs::write(&path, text).unwrap();
            parse(&[path.display().to_string()], &[]).unwrap()
        };
        for (name, side) in [("new", "candidate"), ("old", "previous release")] {
            let (candidate, previous) = (build("new", "2"), build("old", "1"));
            let builds = GateBuilds {
                candidate,
                previous: Some(previous),
            };
            let identities = builds.identify(std::iter::empty()).unwrap();
            builds.ensure_unchanged(&identities).unwrap();
            build(name, "rebuilt");
            let error = builds.ensure_unchanged(&identities).unwrap_err();
            assert!(error.to_string().contains(side), "{error}");
        }
    }
}
