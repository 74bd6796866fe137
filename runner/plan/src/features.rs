//! Checks that the builds of a run have the optional features that its plan uses.

use keyquake_operator::{CallRequest, Release};
use keyquake_systems::BuildFeature;

use crate::{Plan, Programs};

impl Plan {
    /// Returns a release that needs a feature in this plan, but whose binary is known to lack it.
    pub fn release_without(&self, feature: BuildFeature, binaries: &Programs) -> Option<String> {
        let mut calls = self.faults.iter().filter_map(CallRequest::of);
        let (is_used, since) = match feature {
            BuildFeature::Kms => (self.cluster.kms.is_some(), Release::FIRST_WITH_KEYS),
            BuildFeature::Retirement => (calls.any(|one| one.call.is_lifecycle()), Release::R9),
        };
        self.releases().into_iter().find(|release| {
            is_used
                && release.parse().unwrap_or(Release::DEFAULT) >= since
                && binaries.detect(self.cluster.system, release, feature) == Some(false)
        })
    }

    /// Fails if a binary is known to lack a feature that the plan uses.
    pub fn reject_missing_features(&self, binaries: &Programs) -> anyhow::Result<()> {
        for (feature, advice) in [
            (BuildFeature::Kms, "run without --kms"),
            (
                BuildFeature::Retirement,
                "test it as an earlier release, as in --scenario rotation",
            ),
        ] {
            if let Some(release) = self.release_without(feature, binaries) {
                anyhow::bail!(
                    "the build of release {release} does not support {feature}; use another build, or {advice}"
                );
            }
        }
        Ok(())
    }
}
