//! Chooses the plans of the gate's suite that a wrong fix of a finding would most likely break.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use keyquake_findings::Severity;
use keyquake_invariants::Invariant;
use keyquake_plan::{Plan, Programs};
use keyquake_runner::HostSupport;
use keyquake_workloads::WorkloadOptions;

use super::preconditions::{Preconditions, ProofSample};
use crate::campaign::conditions::name;
use crate::gate::plans::LIGHT_WORKLOADS_MAX;
use crate::gate::suite::{PlanForm, SuiteKms, SuiteOptions, SuitePlan, suite};

/// The limit on the related plans of one finding. They then take about as long as its reproducer.
const RELATED_MAX: usize = 10;

/// The suite's plans that this host can run with these builds.
#[derive(Default)]
pub struct RelatedPlans(Vec<SuitePlan>);

impl RelatedPlans {
    /// Prepares the suite for the store, release, runtime and KMS of a reproducer.
    pub fn of(
        reproducer: &Plan,
        builds: &Programs,
        host: &HostSupport,
    ) -> anyhow::Result<RelatedPlans> {
        let cluster = &reproducer.cluster;
        let (release, _) = keyquake_plan::version::split_build(&cluster.release);
        let mut plans = suite(&SuiteOptions {
            system: cluster.system,
            release: Some(release),
            runtime: cluster.runtime,
            upgrade: false,
            rollback: false,
            kms: cluster.kms.map(|kind| SuiteKms {
                kind,
                is_in_previous: true,
                host_limit: None,
            }),
            seed: reproducer.seed,
        })?
        .plans;
        let has_build = builds.all().next().is_none() || builds.of(release).is_some();
        plans.retain(|one| has_build && host.missing(&one.plan).is_empty());
        Ok(RelatedPlans(plans))
    }

    pub fn mounts_disks(&self) -> bool {
        self.0.iter().any(|one| one.plan.mounts_disks())
    }

    /// Returns the name of each chosen plan, the plan, and whether one trial of it is representative.
    pub(super) fn choose(
        &self,
        reproducer: &Plan,
        reproductions: &[&ProofSample],
        id: &str,
    ) -> Vec<(String, Plan, bool)> {
        let Some(occurrence) = reproductions
            .first()
            .and_then(|one| one.record.find_same(id))
        else {
            return Vec::new();
        };
        let situations = Preconditions::of(id, reproductions).situations;
        let entries = |plan: &Plan| BTreeSet::from_iter(plan.faults.iter().map(name));
        let workloads =
            BTreeSet::from_iter(reproducer.workloads.iter().map(WorkloadOptions::label));
        let is_own = |one: &WorkloadOptions| workloads.contains(&one.label());
        let is_of_workload = occurrence
            .violations
            .iter()
            .any(|one| one.workload.is_some());
        // A node that stops, or a step with the wrong outcome, can be "fixed" by not checking.
        let may_lose_checks =
            occurrence.severity == Severity::Availability || occurrence.expected.is_some();
        let score = |one: &SuitePlan| {
            let requires = |id: &str| one.plan.require.iter().any(|required| required == id);
            let own = one.forms.situations(&PlanForm::new(), &one.plan, false);
            let shared = situations
                .iter()
                .filter(|situation| own.contains(&situation.id));
            [
                (
                    6,
                    may_lose_checks && requires(Invariant::RolRefuse.as_str()),
                ),
                (5, shared.count() > 0),
                (3, is_of_workload && one.plan.workloads.iter().any(is_own)),
                (2, requires(&occurrence.invariant)),
                (1, !entries(&one.plan).is_disjoint(&entries(reproducer))),
            ]
            .into_iter()
            .filter_map(|(points, applies)| applies.then_some(points))
            .sum::<u32>()
        };
        let mut scored = Vec::from_iter(self.0.iter().map(|one| (score(one), one)));
        scored.retain(|(score, _)| *score > 0);
        scored.sort_by_key(|(score, _)| Reverse(*score));
        let prepare = |(_, one): (u32, &SuitePlan)| {
            let mut plan = one.plan.clone();
            // A plan with every workload would starve the other trials.
            if plan.workloads.len() > LIGHT_WORKLOADS_MAX {
                plan.workloads.sort_by_key(|one| !is_own(one));
                plan.workloads.truncate(2);
                // Without the others' load, the requests of a single client would rarely overlap with any.
                for one in &mut plan.workloads {
                    (one.clients, one.rate) = (one.clients.max(4), one.rate.max(40.0));
                }
                plan.require.clear();
            }
            (one.name.clone(), plan, !one.forms.has_race())
        };
        scored.into_iter().take(RELATED_MAX).map(prepare).collect()
    }
}
