//! The simplifications that shrinking can apply to a plan.

use std::time::Duration;

use keyquake_nemesis::{PlannedFault, Target};
use keyquake_plan::Plan;
use keyquake_workloads::Load;

use super::nodes::keep_three;

/// How long clients keep running after the last fault. Some findings appear only then.
pub(super) const AFTERWARDS: Duration = Duration::from_secs(4);
/// The minimum duration of a shrunk plan, and the minimum duration of a fault in it.
pub(super) const SHORTEST: Duration = Duration::from_secs(6);
const SHORTEST_HOLD: Duration = Duration::from_secs(1);
/// Shrinking tries to remove individual options of faults only once the schedule has at most this many entries.
const FEW: usize = 4;
/// The first fault is not moved before this time, so that clients are already running.
const FIRST: Duration = Duration::from_secs(1);
/// The longest time without an active entry in a plan without gaps.
const GAP: Duration = Duration::from_secs(2);

/// A simplification of a plan.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cut {
    /// Removes the fault or step at this index, and the entries that it triggers.
    Entry(usize),
    /// Removes an option of a fault or step. The fields are the indexes of the entry and the option.
    Detail(usize, usize),
    /// Merges the entry at this index with the next one, which performs the same action on other nodes.
    Next(usize),
    /// Removes the workload at this index.
    Workload(usize),
    /// Reduces the cluster to three nodes.
    Nodes,
    /// Removes the spare nodes.
    Spares,
    /// Starts all nodes on the same release.
    MixedReleases,
    /// Uses the store's default snapshot interval.
    Snapshots,
    /// Limits each workload to two clients.
    Clients,
    /// Limits each workload to one key.
    Keys,
    /// Switches to a steady load of small values, and removes the dedicated readers and the relays (clients that read
    /// each write back through another node).
    SpecialLoad,
}

/// Returns all simplifications that would change the plan and keep it valid.
pub fn cuts(plan: &Plan) -> Vec<Cut> {
    let entries = (0..plan.faults.len()).map(Cut::Entry);
    let few = plan.faults.iter().take_while(|_| plan.faults.len() <= FEW);
    let details = few.enumerate().flat_map(|(at, fault)| {
        let details = (0..fault.details.len()).map(move |detail| Cut::Detail(at, detail));
        details.chain([Cut::Next(at)])
    });
    let workloads = (0..plan.workloads.len()).map(Cut::Workload);
    let others = [
        Cut::Nodes,
        Cut::Spares,
        Cut::MixedReleases,
        Cut::Snapshots,
        Cut::Clients,
        Cut::Keys,
        Cut::SpecialLoad,
    ];
    let all = entries.chain(details).chain(workloads).chain(others);
    all.filter(|cut| without(plan, &[*cut]).is_some()).collect()
}

/// Returns four groups of simplifications, each of which removes one quarter of the schedule. Returns nothing if the
/// schedule is short.
pub fn quarters(plan: &Plan) -> Vec<Vec<Cut>> {
    let entries: Vec<_> = (0..plan.faults.len()).map(Cut::Entry).collect();
    if entries.len() <= FEW {
        return Vec::new();
    }
    let parts = entries.chunks(entries.len().div_ceil(4));
    parts.map(<[Cut]>::to_vec).collect()
}

/// Returns one group of simplifications for each workload, which removes all others.
pub fn single_workloads(plan: &Plan) -> Vec<Vec<Cut>> {
    let all = 0..plan.workloads.len();
    let others = |kept| {
        all.clone()
            .filter(|at| *at != kept)
            .map(Cut::Workload)
            .collect()
    };
    all.clone().map(others).collect()
}

/// Applies simplifications to a plan. Returns `None` if they change nothing or make the plan invalid.
pub fn without(plan: &Plan, cuts: &[Cut]) -> Option<Plan> {
    let mut next = plan.clone();
    let mut entries = vec![true; plan.faults.len()];
    let mut workloads = vec![true; plan.workloads.len()];
    for cut in cuts {
        match *cut {
            Cut::Entry(at) => {
                entries[at] = false;
                if plan.faults[at].call().is_some() {
                    // The faults that this call triggers can never start without it, so remove them too.
                    let following = plan.faults[at + 1..].iter();
                    let triggered = following.take_while(|fault| fault.when.is_some());
                    entries[at + 1..][..triggered.count()].fill(false);
                }
            }
            Cut::Detail(at, detail) => {
                let name = plan.faults[at].details.keys().nth(detail)?;
                let fault = &mut next.faults[at];
                fault.details.remove(name);
                // Reject the simplification if the fault requires this option.
                (fault.kind.describe)(&fault.details).ok()?;
            }
            Cut::Next(at) => {
                next.faults[at].target = both(&plan.faults[at], plan.faults.get(at + 1)?)?;
                entries[at + 1] = false;
            }
            Cut::Workload(at) => workloads[at] = false,
            // This depends on the remaining entries.
            Cut::Nodes => {}
            Cut::Spares => {
                next.cluster.spares = 0;
                next.cluster.collide = false;
            }
            Cut::MixedReleases => next.cluster.releases.clear(),
            Cut::Snapshots => next.cluster.snapshot_every = None,
            Cut::Clients => next.workloads.iter_mut().for_each(|one| {
                one.clients = one.clients.min(2);
                one.relays = one.relays.min(one.clients);
            }),
            Cut::Keys => next.workloads.iter_mut().for_each(|one| one.keys = 1),
            Cut::SpecialLoad => next.workloads.iter_mut().for_each(|one| {
                one.load = Load::Steady;
                one.large_values = false;
                (one.readers, one.relays) = (0, 0);
            }),
        }
    }
    let mut left = entries.into_iter();
    next.faults.retain(|_| left.next() == Some(true));
    let mut left = workloads.into_iter();
    next.workloads.retain(|_| left.next() == Some(true));
    if cuts.contains(&Cut::Nodes) {
        keep_three(&mut next)?;
    }
    if next == *plan || next.workloads.is_empty() {
        return None;
    }
    forget_counts(&mut next);
    runnable(next)
}

/// Removes the recorded counts, which don't hold for a different load or schedule. An entry that followed a snapshot
/// still waits for one.
pub(super) fn forget_counts(plan: &mut Plan) {
    plan.writes = None;
    let (nodes, has_interval) = (plan.all_nodes(), plan.cluster.snapshot_every.is_some());
    for entry in &mut plan.faults {
        let progress = &mut entry.progress;
        progress.writes = None;
        progress.snapshots = (has_interval && progress.snapshots > Some(0)).then_some(1);
        progress.leader.take_if(|node| *node >= nodes);
        progress.node.take_if(|node| *node >= nodes);
    }
    // A triggered entry cannot wait, so the entry that arms its trigger has to.
    for at in (1..plan.faults.len()).rev() {
        if plan.faults[at].when.is_some() {
            let snapshots = plan.faults[at].progress.snapshots;
            let earlier = &mut plan.faults[at - 1].progress;
            earlier.snapshots = earlier.snapshots.or(snapshots);
        }
    }
}

/// Returns a simplified plan if it is valid. It requires no invariants, because it may no longer exercise them, and
/// would then stay inconclusive after the bug is fixed.
pub(super) fn runnable(mut plan: Plan) -> Option<Plan> {
    plan.require.clear();
    plan.untried.clear();
    plan.check().is_ok().then_some(plan)
}

/// If two plan entries differ only in their start time and target nodes, returns a target with the nodes of both.
fn both(one: &PlannedFault, other: &PlannedFault) -> Option<Target> {
    let alike = PlannedFault {
        at: one.at,
        target: one.target.clone(),
        ..other.clone()
    };
    match (&one.target, &other.target) {
        (Target::Nodes(some), Target::Nodes(others)) if alike == *one && one.when.is_none() => {
            let mut nodes = [&some[..], others].concat();
            nodes.sort_unstable();
            nodes.dedup();
            Some(Target::Nodes(nodes))
        }
        _ => None,
    }
}

/// Returns the plan without the entries that start after `seen_at`, the time at which the finding occurred.
pub fn until(plan: &Plan, seen_at: Duration) -> Option<Plan> {
    let mut next = plan.clone();
    let is_late = |fault: &PlannedFault| fault.when.is_none() && fault.at > seen_at;
    let first_late = next.faults.iter().position(is_late);
    next.faults
        .truncate(first_late.unwrap_or(next.faults.len()));
    next.time = next.time.min((rounded(seen_at) + AFTERWARDS).max(SHORTEST));
    let end = keyquake_nemesis::validate(&next.faults, next.cluster.nodes, next.cluster.spares);
    next.time = next.time.max(end.ok()? + AFTERWARDS).min(plan.time);
    next.writes = None;
    (next.time < plan.time).then_some(next).and_then(runnable)
}

/// Returns the plan without the idle time after its last fault.
pub fn without_end(plan: &Plan) -> Option<Plan> {
    trim_duration(plan, plan.clone())
}

/// Shortens the periods in which no entry is active. Faults keep their durations and overlaps.
pub(super) fn without_gaps(mut plan: Plan) -> Option<Plan> {
    let (nodes, spares) = (plan.cluster.nodes, plan.cluster.spares);
    let end = |entries: &[PlannedFault]| keyquake_nemesis::validate(entries, nodes, spares).ok();
    let mut saved = Duration::ZERO;
    for at in 0..plan.faults.len() {
        if plan.faults[at].when.is_none() {
            let latest = end(&plan.faults[..at])? + GAP;
            saved = saved.max(plan.faults[at].at.saturating_sub(latest));
            plan.faults[at].at -= saved;
        }
    }
    if !plan.faults.is_empty() {
        plan.time = plan
            .time
            .min((end(&plan.faults)? + AFTERWARDS).max(SHORTEST));
    }
    Some(plan)
}

/// Returns the plan without gaps, if that makes it noticeably shorter.
pub fn compacted(plan: &Plan) -> Option<Plan> {
    let mut next = without_gaps(plan.clone())?;
    forget_counts(&mut next);
    trim_duration(plan, next)
}

/// Returns the plan at twice the speed, with shorter faults and shorter gaps between them.
pub fn faster(plan: &Plan) -> Option<Plan> {
    let mut next = plan.clone();
    let first = next
        .faults
        .iter()
        .filter(|fault| fault.when.is_none())
        .map(|fault| fault.at)
        .min()
        .unwrap_or_default();
    for fault in &mut next.faults {
        if fault.when.is_none() {
            fault.at = first.min(FIRST) + rounded((fault.at - first) / 2);
        }
        if !fault.hold.is_zero() {
            fault.hold = rounded(fault.hold / 2).max(SHORTEST_HOLD.min(fault.hold));
        }
    }
    if next.faults.is_empty() {
        next.time = rounded(next.time / 2).max(SHORTEST);
    }
    forget_counts(&mut next);
    trim_duration(plan, next)
}

/// Rounds down to a tenth of a second, so that the plan stays readable.
pub(super) fn rounded(time: Duration) -> Duration {
    Duration::from_millis(time.as_millis() as u64 / 100 * 100)
}

/// Shortens `next` to the minimum duration that fits its schedule. Returns `None` if that saves too little time.
fn trim_duration(before: &Plan, mut next: Plan) -> Option<Plan> {
    let nodes = (next.cluster.nodes, next.cluster.spares);
    if !next.faults.is_empty() {
        let end = keyquake_nemesis::validate(&next.faults, nodes.0, nodes.1).ok()?;
        next.time = next.time.min((end + AFTERWARDS).max(SHORTEST));
    }
    next.writes = None;
    // A reduction of less than 10 % is not worth the extra trials.
    (next.time * 10 <= before.time * 9)
        .then_some(next)
        .and_then(runnable)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn plan() -> Plan {
        let text = "format = 1\nseed = 1\ntime = \"40s\"\n\
            faults = [\n\
              { at = \"2s\", for = \"2s\", fault = \"kill\", target = \"n1\" },\n\
              { at = \"6s\", fault = \"admin\", call = \"rotate-storage\" },\n\
              { when = { during = \"rotate-storage\" }, for = \"2s\", fault = \"pause\", target = \"n2\" },\n\
              { at = \"12s\", fault = \"transfer\", target = \"n5\" },\n\
            ]\n\
            [cluster]\nsystem = \"reference\"\nnodes = 5\nencryption = \"raft\"\n\
            [[workloads]]\nname = \"register\"\nkeys = 1\nclients = 2\nreaders = 0\nrelays = 0\n";
        Plan::parse(text).unwrap()
    }

    #[test]
    fn simplified_plans_require_no_invariants() {
        let mut plan = plan();
        plan.require = vec!["ENC-ROTATE".to_owned()];
        assert_eq!(without(&plan, &[]), None);
        for simplified in [
            without(&plan, &[Cut::Entry(3)]),
            until(&plan, Duration::from_secs(3)),
            faster(&plan),
        ] {
            assert!(simplified.unwrap().require.is_empty());
        }
    }

    #[test]
    fn cuts_keep_the_plan_valid() {
        let plan = plan();
        // Every plan needs a workload.
        assert_eq!(
            cuts(&plan),
            [
                Cut::Entry(0),
                Cut::Entry(1),
                Cut::Entry(2),
                Cut::Entry(3),
                Cut::Nodes
            ]
        );
        let smaller = without(&plan, &[Cut::Nodes]).unwrap();
        assert_eq!(smaller.faults[3].target, Target::Nodes(vec![2]));
        let both = without(&plan, &[Cut::Entry(3), Cut::Nodes]).unwrap();
        assert_eq!((both.faults.len(), both.cluster.nodes), (3, 3));
    }

    #[test]
    fn removing_a_call_removes_the_entries_it_triggers() {
        let left = without(&plan(), &[Cut::Entry(1)]).unwrap();
        let names: Vec<_> = left.faults.iter().map(|fault| fault.kind.name).collect();
        assert_eq!(names, ["kill", "transfer"]);
    }

    #[test]
    fn merges_identical_steps_on_different_nodes() {
        let text = "format = 1\nseed = 1\ntime = \"20s\"\n\
            faults = [\n\
              { at = \"2s\", fault = \"roll\", target = [\"n2\", \"n3\"], release = \"6f\", encryption = \"on\" },\n\
              { at = \"6s\", fault = \"roll\", target = \"n1\", encryption = \"on\" },\n\
            ]\n\
            [cluster]\nsystem = \"reference\"\nnodes = 3\n[[workloads]]\nname = \"register\"\n";
        let plan = Plan::parse(text).unwrap();
        assert!(!cuts(&plan).contains(&Cut::Next(0)));
        let release = plan.faults[0]
            .details
            .keys()
            .position(|name| name == "release");
        let plain = without(&plan, &[Cut::Detail(0, release.unwrap())]).unwrap();
        let [roll] = &without(&plain, &[Cut::Next(0)]).unwrap().faults[..] else {
            panic!("one step");
        };
        assert_eq!(roll.target, Target::Nodes(vec![0, 1, 2]));
    }

    #[test]
    fn drops_entries_after_the_finding() {
        let short = until(&plan(), Duration::from_secs(7)).unwrap();
        assert_eq!(short.faults.len(), 3);
        assert!(short.time < Duration::from_secs(25), "{:?}", short.time);
        assert!(until(&short, short.time).is_none());
    }

    #[test]
    fn speeding_up_terminates() {
        let mut plan = without_end(&plan()).unwrap();
        assert!(plan.time < Duration::from_secs(30), "{:?}", plan.time);
        let mut times = Vec::new();
        while let Some(next) = faster(&plan) {
            assert!(next.time < plan.time && next.faults.len() == 4);
            times.push(next.time);
            plan = next;
        }
        assert!((1..10).contains(&times.len()), "{times:?}");
    }
}
