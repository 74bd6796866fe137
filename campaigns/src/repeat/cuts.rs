//! The parts of a plan that can be left out or simplified.

use std::time::Duration;

use keyquake_nemesis::{PlannedFault, Target};
use keyquake_plan::Plan;
use keyquake_workloads::Load;

/// Clients go on for this time after the last fault: some findings show only then.
const AFTERWARDS: Duration = Duration::from_secs(4);
/// A plan is not made shorter than this, and a fault not held for less.
const SHORTEST: Duration = Duration::from_secs(6);
const SHORTEST_HOLD: Duration = Duration::from_secs(1);
/// Only schedules with no more entries than this are cut in detail.
const FEW: usize = 4;
/// The earliest fault comes when clients are at work.
const FIRST: Duration = Duration::from_secs(1);

/// A simplification of a plan.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cut {
    /// The fault or step at this place, and what it triggers.
    Entry(usize),
    /// A detail of a fault or step: the places of both.
    Detail(usize, usize),
    /// Joins the entry at this place with the next one, which does the same to other nodes.
    Next(usize),
    /// The workload at this place.
    Workload(usize),
    /// Five nodes or more become three.
    Nodes,
    /// No node waits to be added.
    Spares,
    /// All nodes begin on one release.
    MixedReleases,
    /// Nodes take snapshots by their own rule.
    Snapshots,
    /// Two clients for each workload.
    Clients,
    /// One key for each workload.
    Keys,
    /// Clients work steadily, each for itself, on small values.
    SpecialLoad,
}

/// The cuts that change a plan and leave one that can be run.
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

/// Cuts of a quarter of a long schedule each.
pub fn quarters(plan: &Plan) -> Vec<Vec<Cut>> {
    let entries: Vec<_> = (0..plan.faults.len()).map(Cut::Entry).collect();
    if entries.len() <= FEW {
        return Vec::new();
    }
    let parts = entries.chunks(entries.len().div_ceil(4));
    parts.map(<[Cut]>::to_vec).collect()
}

/// The plan after these cuts; `None` if they change nothing, or leave a plan that can't be run.
pub fn without(plan: &Plan, cuts: &[Cut]) -> Option<Plan> {
    let mut next = plan.clone();
    let mut entries = vec![true; plan.faults.len()];
    let mut workloads = vec![true; plan.workloads.len()];
    for cut in cuts {
        match *cut {
            Cut::Entry(at) => {
                entries[at] = false;
                if plan.faults[at].call().is_some() {
                    // Entries that are triggered by this call go with it.
                    let behind = plan.faults[at + 1..].iter();
                    let triggered = behind.take_while(|fault| fault.when.is_some());
                    entries[at + 1..][..triggered.count()].fill(false);
                }
            }
            Cut::Detail(at, detail) => {
                let name = plan.faults[at].details.keys().nth(detail)?;
                let fault = &mut next.faults[at];
                fault.details.remove(name);
                // Some details are required.
                (fault.kind.describe)(&fault.details).ok()?;
            }
            Cut::Next(at) => {
                next.faults[at].target = both(&plan.faults[at], plan.faults.get(at + 1)?)?;
                entries[at + 1] = false;
            }
            Cut::Workload(at) => workloads[at] = false,
            Cut::Nodes => next.cluster.nodes = next.cluster.nodes.min(3),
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
    (next != *plan && !next.workloads.is_empty() && next.check().is_ok()).then_some(next)
}

/// The nodes of two entries that do the same.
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

/// The plan without the entries after the finding.
pub fn until(plan: &Plan, seen_at: Duration) -> Option<Plan> {
    let mut next = plan.clone();
    let is_late = |fault: &PlannedFault| fault.when.is_none() && fault.at > seen_at;
    let first_late = next.faults.iter().position(is_late);
    next.faults
        .truncate(first_late.unwrap_or(next.faults.len()));
    next.time = next.time.min((rounded(seen_at) + AFTERWARDS).max(SHORTEST));
    let end = keyquake_nemesis::validate(&next.faults, next.cluster.nodes, next.cluster.spares);
    next.time = next.time.max(end.ok()? + AFTERWARDS).min(plan.time);
    (next.time < plan.time && next.check().is_ok()).then_some(next)
}

/// The plan without idle time after its last fault.
pub fn without_end(plan: &Plan) -> Option<Plan> {
    ending(plan, plan.clone())
}

/// The plan in half the time: faults follow each other sooner, and are held for less.
pub fn faster(plan: &Plan) -> Option<Plan> {
    let mut next = plan.clone();
    let first = next.faults.iter().filter(|fault| fault.when.is_none());
    let first = first.map(|fault| fault.at).min().unwrap_or_default();
    for fault in &mut next.faults {
        if fault.when.is_none() {
            fault.at = first.min(FIRST) + rounded((fault.at - first) / 2);
        }
        if !fault.hold.is_zero() {
            fault.hold = rounded(fault.hold / 2).max(SHORTEST_HOLD.min(fault.hold));
        }
    }
    if next.faults.is_empty() {
        next.time = (next.time / 2).max(SHORTEST);
    }
    ending(plan, next)
}

/// To a tenth of a second, so that the plan stays readable.
fn rounded(time: Duration) -> Duration {
    Duration::from_millis(time.as_millis() as u64 / 100 * 100)
}

/// Gives the next plan the shortest time that its schedule fits in; `None` if that saves too little.
fn ending(before: &Plan, mut next: Plan) -> Option<Plan> {
    let nodes = (next.cluster.nodes, next.cluster.spares);
    if !next.faults.is_empty() {
        let end = keyquake_nemesis::validate(&next.faults, nodes.0, nodes.1).ok()?;
        next.time = next.time.min((end + AFTERWARDS).max(SHORTEST));
    }
    // Saving less than a tenth is not worth the trials.
    (next.time * 10 <= before.time * 9 && next.check().is_ok()).then_some(next)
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
    fn only_what_leaves_a_plan_that_runs_is_cut() {
        let plan = plan();
        // n5 is needed by a step, and a plan needs a workload.
        assert_eq!(
            cuts(&plan),
            [Cut::Entry(0), Cut::Entry(1), Cut::Entry(2), Cut::Entry(3)]
        );
        let both = without(&plan, &[Cut::Entry(3), Cut::Nodes]).unwrap();
        assert_eq!((both.faults.len(), both.cluster.nodes), (3, 3));
    }

    #[test]
    fn what_waits_for_a_call_goes_with_it() {
        let left = without(&plan(), &[Cut::Entry(1)]).unwrap();
        let names: Vec<_> = left.faults.iter().map(|fault| fault.kind.name).collect();
        assert_eq!(names, ["kill", "transfer"]);
    }

    #[test]
    fn steps_that_do_the_same_to_several_nodes_become_one() {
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
    fn what_came_after_the_finding_is_left_out() {
        let short = until(&plan(), Duration::from_secs(7)).unwrap();
        assert_eq!(short.faults.len(), 3);
        assert!(short.time < Duration::from_secs(25), "{:?}", short.time);
        assert!(until(&short, short.time).is_none());
    }

    #[test]
    fn a_plan_gets_faster_until_it_can_not() {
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
