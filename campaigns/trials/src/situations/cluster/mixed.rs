//! Finds the leaders that committed writes while another node had a different build or different flags.

use std::cmp::Ordering;
use std::ops::Range;

use keyquake_operator::{Release, split_build};
use keyquake_plan::version;
use keyquake_record::{NodeStart, node_position};

use super::evidence::{Evidence, Recovery, SECOND, lifetime};

/// How long before a new leader or an exit is observed it may already have happened.
const LAG_NS: u64 = SECOND / 2;

/// Counts the leaderships in which the age of the leader's build had this order relative to another node's.
pub(super) fn leaders_with_build(evidence: &Evidence, order: Ordering) -> usize {
    leaderships(evidence, |leader, other| {
        let releases = leader.release.as_ref().zip(other.release.as_ref());
        releases.is_some_and(|(own, other)| compare_builds(evidence, own, other) == order)
    })
}

pub(super) fn leaders_with_other_flags(evidence: &Evidence) -> usize {
    leaderships(evidence, |leader, other| {
        let processes = evidence.process(leader).zip(evidence.process(other));
        processes.is_some_and(|(own, other)| own.flags != other.flags)
    })
}

/// Orders two builds by age. They are equal if they run the same code, or if their order is unknown.
fn compare_builds(evidence: &Evidence, one: &str, other: &str) -> Ordering {
    let digests = &evidence.setup.digests;
    if digests.get(one) != digests.get(other) {
        // A named build, such as `1.4@previous`, precedes the default build of its release.
        let is_default = |name| split_build(name).1.is_none();
        let by_release = version::compare(one, other).unwrap_or(Ordering::Equal);
        return by_release.then(is_default(one).cmp(&is_default(other)));
    }
    // Only the built-in store has several releases in one binary.
    let is_built_in = keyquake_systems::facts(evidence.cluster.system).is_built_in;
    match (one.parse::<Release>(), other.parse::<Release>()) {
        (Ok(one), Ok(other)) if is_built_in => one.cmp(&other),
        _ => Ordering::Equal,
    }
}

/// Counts the leaderships with a write while the leader's process and one that `differs` from it were both running.
fn leaderships(evidence: &Evidence, differs: impl Fn(&NodeStart, &NodeStart) -> bool) -> usize {
    let index = &evidence.index;
    let serving = Vec::from_iter(
        index
            .starts
            .iter()
            .filter(|start| evidence.recovery(start) == Recovery::Served),
    );
    let is_mixed = |leader: &NodeStart, period: Range<u64>| {
        serving.iter().any(|other| {
            let from_ns = period.start.max(leader.from_ns).max(other.from_ns);
            let until_ns = period
                .end
                .min(lifetime(leader).end)
                .min(lifetime(other).end);
            let both = from_ns..until_ns.saturating_sub(LAG_NS);
            !both.is_empty() && differs(leader, other) && evidence.acknowledged.has_write(both)
        })
    };
    let ends = index
        .leaders
        .iter()
        .skip(1)
        .map(|next| next.time_ns)
        .chain([u64::MAX]);
    index
        .leaders
        .iter()
        .zip(ends)
        .filter(|(leader, end_ns)| {
            let node = node_position(&leader.node);
            serving
                .iter()
                .any(|start| Some(start.node) == node && is_mixed(start, leader.time_ns..*end_ns))
        })
        .count()
}
