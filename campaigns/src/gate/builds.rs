//! The two builds of a gate: which binaries a trial runs, and what identifies them.

use anyhow::{Context, ensure};
use keyquake_docker::ImageSource;
use keyquake_plan::version::split_build;
use keyquake_plan::{Plan, Programs};
use keyquake_results::digest_file;
use keyquake_runner::is_script;
use keyquake_trials::binaries::digests;

use super::samples::BuildSide;
use super::session::GateOutline;
use super::suite::PREVIOUS_BUILD;

pub struct GateBuilds {
    pub candidate: Programs,
    pub previous: Option<Programs>,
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

    /// Fails if a binary is missing or unreadable, so that no trial runs with a build that the user did not mean.
    pub fn check<'a>(&self, plans: impl Iterator<Item = &'a Plan>) -> anyhow::Result<()> {
        digests(&self.candidate).context("invalid candidate")?;
        if let Some(previous) = &self.previous {
            digests(previous).context("invalid previous release")?;
        }
        for plan in plans.filter(|_| self.candidate.all().next().is_none()) {
            let system = plan.cluster.system;
            let store = keyquake_systems::facts(system);
            ensure!(
                !(store.needs_binaries || store.is_built_in && self.previous.is_some()),
                "the gate has no candidate build of the store `{system}`; pass --binary or --image, or set `binary` in \
                 the gate file"
            );
            if plan.cluster.runtime.is_process() {
                system.on_path()?;
            }
        }
        Ok(())
    }

    /// Fails if a binary has been replaced since the gate started. Its trials would count for the wrong build.
    pub fn ensure_unchanged(&self, outline: &GateOutline) -> anyhow::Result<()> {
        let builds = [
            (
                BuildSide::Candidate,
                Some(&self.candidate),
                &outline.programs,
            ),
            (
                BuildSide::Previous,
                self.previous.as_ref(),
                &outline.previous,
            ),
        ];
        for (side, programs, initial) in builds {
            ensure!(
                programs.is_none_or(|programs| digests(programs).is_ok_and(|now| now == *initial)),
                "a binary of the {side} was modified or removed while the gate was running; run the gate again on a \
                 copy that does not change"
            );
        }
        Ok(())
    }

    /// Returns whether both builds are known to be the same.
    pub fn are_identical(&self) -> bool {
        let previous = self.previous.as_ref().and_then(identity);
        previous.is_some() && previous == identity(&self.candidate)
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

/// Returns the digests that identify a build. Returns `None` for a script, an image tag or a binary from the `PATH`,
/// because the same bytes or name can start different builds.
pub fn identity(programs: &Programs) -> Option<String> {
    let is_fixed = programs.all().all(|(_, source)| match source {
        ImageSource::Named(name) => name.contains("sha256:"),
        ImageSource::Program(path) => !is_script(path),
    });
    let mut digests = digests(programs).ok()?;
    digests.sort();
    (is_fixed && !digests.is_empty()).then(|| digests.join("\n"))
}

/// Describes a build for the report, or returns `None` if no binary or image was given.
pub fn describe(programs: &Programs) -> Option<String> {
    let parts = Vec::from_iter(programs.all().map(|(release, source)| {
        let release = release.map_or(String::new(), |release| format!("{release}="));
        match source {
            ImageSource::Named(name) => format!("{release}{name} (image)"),
            ImageSource::Program(path) if is_script(path) => {
                format!("{release}{} (script)", path.display())
            }
            ImageSource::Program(path) => {
                let digest = digest_file(path).unwrap_or_default();
                format!("{release}{} ({digest:.19})", path.display())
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
            let outline = GateOutline {
                programs: digests(&candidate).unwrap(),
                previous: digests(&previous).unwrap(),
                ..GateOutline::default()
            };
            let builds = GateBuilds {
                candidate,
                previous: Some(previous),
            };
            builds.ensure_unchanged(&outline).unwrap();
            build(name, "rebuilt");
            let error = builds.ensure_unchanged(&outline).unwrap_err();
            assert!(error.to_string().contains(side), "{error}");
        }
    }

    #[test]
    fn equal_scripts_and_tags_are_not_identical_builds() {
        let dir = tempfile::tempdir().unwrap();
        let are_identical = |build: Programs| {
            let previous = Some(build.clone());
            GateBuilds {
                candidate: build,
                previous,
            }
            .are_identical()
        };
        for (name, text, expected) in [("binary", "\x7fELF", true), ("script", "#!/bin/sh", false)]
        {
            let path = dir.path().join(name);
            std::fs::write(&path, text).unwrap();
            assert_eq!(
                are_identical(parse(&[path.display().to_string()], &[]).unwrap()),
                expected
            );
        }
        for (image, expected) in [("store@sha256:1", true), ("store:latest", false)] {
            assert_eq!(
                are_identical(parse(&[], &[image.to_owned()]).unwrap()),
                expected
            );
        }
    }
}
