//! Decides whether a gate tests the KMS, and how to compare the results with a release that does not support one.

use keyquake_cluster::KmsKind;
use keyquake_invariants::Invariant;
use keyquake_operator::Release;
use keyquake_plan::{Plan, Programs};
use keyquake_systems::BuildFeature;

use super::builds::GateBuilds;
use super::suite::SuiteKms;
use crate::campaign::file::CampaignFile;
use crate::compare::samples::BuildSide;

/// Returns the KMS for the suite, or `None` if the builds don't support one or the gate file excludes it.
pub(super) fn for_suite(
    file: &CampaignFile,
    builds: &GateBuilds,
    release: Option<&str>,
) -> Option<SuiteKms> {
    let release = release.unwrap_or(Release::DEFAULT.as_str());
    let has_kms = |build: &Programs| {
        if keyquake_systems::facts(file.system).is_built_in {
            return release.parse() == Ok(Release::R9);
        }
        let detected = build.detect(file.system, release, BuildFeature::Kms);
        detected.unwrap_or(file.combine.has_kms())
    };
    let kind = if file.combine.kms.is_empty() {
        let installed = KmsKind::ALL
            .into_iter()
            .find(|kind| kind.find_server().is_ok());
        installed.unwrap_or(KmsKind::Vault)
    } else {
        file.combine.kms.iter().find_map(|source| source.0)?
    };
    let is_in_previous = builds.previous.as_ref().is_some_and(has_kms);
    // A candidate that has lost its KMS support must not pass.
    (is_in_previous || has_kms(&builds.candidate)).then(|| SuiteKms {
        kind,
        is_in_previous,
        host_limit: kind.find_server().err().map(|reason| {
            format!("{reason}, or skip the KMS plans with `kms = [\"file\"]` in [combine]")
        }),
    })
}

/// Returns the plan to run on a previous release that cannot use the plan's KMS. It has a KEK file and no KMS faults,
/// so old bugs still appear on both builds, and those that need the KMS are regressions.
pub(super) fn control(plan: &Plan, builds: &GateBuilds) -> Option<Plan> {
    plan.release_without(
        BuildFeature::Kms,
        &builds.programs(plan, BuildSide::Previous),
    )?;
    let needs_kms =
        [Invariant::KmsStart, Invariant::KmsRun, Invariant::RwrReplay].map(Invariant::as_str);
    let mut control = plan.clone();
    control.cluster.kms = None;
    control.faults.retain(|fault| !fault.kind.needs_kms);
    control
        .require
        .retain(|id| !needs_kms.contains(&id.as_str()));
    Some(control)
}

#[cfg(test)]
mod tests {
    use keyquake_plan::RuntimeName;
    use keyquake_trials::binaries::parse;

    use super::*;
    use crate::gate::suite::{SuiteOptions, suite};

    const WITH: &str = "\x7fELF raftDataDir kekUri";
    const WITHOUT: &str = "\x7fELF raftDataDir";

    /// Returns the number of KMS plans, and how many of them the previous release runs with a KEK file.
    fn count(candidate: &str, previous: &str, combine: &str) -> (usize, usize) {
        let dir = tempfile::tempdir().unwrap();
        let build = |name: &str, text: &str| {
            let path = dir.path().join(name);
            std::fs::write(&path, text).unwrap();
            parse(&[path.display().to_string()], &[]).unwrap()
        };
        let builds = GateBuilds {
            candidate: build("new", candidate),
            previous: Some(build("old", previous)),
        };
        let file = CampaignFile::parse(&format!(
            "format = 1\nsystem = \"elastickv\"\n[combine]\n{combine}"
        ))
        .unwrap();
        let mut plans = suite(&SuiteOptions {
            system: file.system,
            release: None,
            runtime: RuntimeName::Process,
            upgrade: true,
            rollback: false,
            kms: for_suite(&file, &builds, None).map(|kms| SuiteKms {
                host_limit: None,
                ..kms
            }),
            seed: 1,
        })
        .unwrap()
        .plans;
        plans.retain(|one| one.plan.cluster.kms.is_some());
        let controls = Vec::from_iter(plans.iter().filter_map(|one| control(&one.plan, &builds)));
        for control in &controls {
            control.check().unwrap();
        }
        (plans.len(), controls.len())
    }

    #[test]
    fn kms_plans_depend_on_both_builds() {
        assert_eq!(count(WITHOUT, WITHOUT, "kms = ['vault']"), (0, 0));
        assert_eq!(count(WITH, WITHOUT, ""), (2, 2));
        assert_eq!(count(WITH, WITH, ""), (3, 0));
        assert_eq!(count(WITHOUT, WITH, ""), (3, 0));
        assert_eq!(count(WITH, WITH, "kms = ['file']"), (0, 0));
        assert_eq!(count("#!", "#!", ""), (0, 0));
        assert_eq!(count("#!", "#!", "kms = ['aws']"), (3, 0));
    }
}
