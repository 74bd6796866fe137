//! Generates a plan from a seed, subject to the given options.

mod aim;
mod arguments;
mod clocks;
mod draft;
mod episodes;
mod events;
mod groups;
mod kind;
pub mod kinds;
mod length;
mod light;
mod long_fault;
mod maintenance;
mod next_key;
mod operator;
mod options;
mod rollout;
mod scenario;
mod script;
mod state;
mod swarm;
mod variety;

use std::collections::{BTreeMap, BTreeSet};

use keyquake_operator::Scenario;

use crate::{Plan, Programs};

pub use self::aim::{Aim, Crash};
use self::arguments::list;
use self::draft::Request;
pub use self::events::expected_events;
pub use self::kind::{
    ClusterSize, FaultClass, OtherFaults, Preferences, Snapshots, TrialKind, is_release_9,
};
pub use self::kinds::sustained_time;
pub use self::length::plan;
pub use self::light::LIGHT_DIVISOR;
pub use self::long_fault::is_cut_short;
pub use self::options::{HostCapabilities, PlanOptions};
pub use self::scenario::gaps as scenario_gaps;
pub use self::state::FULL_SPEED;

/// Generates the plan for a seed, for a caller that compares the plans of many seeds.
///
/// `tried` counts the [outcomes](expected_outcomes) of operator steps in earlier plans, and the generator prefers rare
/// ones. If no faults are requested, all faults that the host supports are used. `binaries` provides the releases of an
/// external store.
pub fn candidate_plan(
    kind: &TrialKind,
    options: &PlanOptions,
    binaries: &Programs,
    host: HostCapabilities<'_>,
    tried: &BTreeMap<String, u32>,
) -> anyhow::Result<Plan> {
    let request = Request {
        options,
        binaries,
        host,
        tried,
    };
    kind.generate(
        request,
        options.seed_or_random(),
        options.time.unwrap_or(length::USUAL),
    )
}

/// Returns the plan of a built-in scenario. `has_disks` is [`HostCapabilities::power`].
pub fn scenario_plan(
    scenario: &Scenario,
    options: &PlanOptions,
    has_disks: bool,
) -> anyhow::Result<Plan> {
    let seed = options.seed_or_random();
    scenario::plan(
        scenario,
        seed,
        list("--bug", &options.cluster.bugs)?,
        options,
        has_disks,
    )
}

/// Returns the outcomes that the rollout rules expect of the plan's steps. The set is empty for unknown releases.
pub fn expected_outcomes(plan: &Plan) -> BTreeSet<String> {
    let beginning = operator::initial_cluster(
        &plan.cluster,
        &Programs::default(),
        Vec::new(),
        &BTreeMap::new(),
    );
    let outcomes = |beginning| keyquake_operator::expected_outcomes(&plan.faults, &beginning);
    beginning.map(outcomes).unwrap_or_default()
}

#[cfg(test)]
mod tests;
