//! Derives the first plans that `shrink` tries from the evidence of a finding.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use keyquake_cluster::node_name;
use keyquake_nemesis::{PlannedFault, StoreProgress};
use keyquake_operator::{MEMBER, Outcome, Roll};
use keyquake_plan::{Encryption, Plan};
use keyquake_record::FaultInterval;
use keyquake_workloads::Load;

use super::cuts::{
    AFTERWARDS, Cut, SHORTEST, forget_counts, rounded, runnable, until, without, without_end,
    without_gaps,
};
use super::observed::ObservedRun;
use crate::findings::investigation::SHORT;

/// A fault is involved if it was active this long before the violation.
const RECENT_NS: u64 = 2_000_000_000;
/// The remaining workload takes over the load of the others, up to this multiple of its rate and up to `RATE_MAX`.
const RATE_FACTOR: f64 = 3.0;
const RATE_MAX: f64 = 200.0;
/// A snapshot interval that one workload reaches within seconds.
const SNAPSHOT_EVERY: u64 = 100;

/// Positions in the schedule.
type Entries = BTreeSet<usize>;

/// Returns tiers of plans. The plans of a tier are tried concurrently, and each tier keeps more of the original plan.
pub fn candidates(plan: &Plan, observed: &ObservedRun) -> Vec<Vec<Plan>> {
    let truncated = observed
        .seen_at(plan)
        .and_then(|seen_at| until(plan, seen_at));
    let mut tiers = if observed.timeline.main_ns.is_some() {
        Evidence { plan, observed }.tiers()
    } else {
        Vec::new()
    };
    // A short prefix is cheap, and omits nothing that the finding may need.
    if let Some(first) = tiers.first_mut() {
        first.push(truncated.clone().filter(|plan| plan.time <= SHORT));
    }
    tiers.push(vec![truncated.or_else(|| without_end(plan))]);
    let mut seen = vec![plan.clone()];
    let mut is_new = |plan: &Plan| {
        let is_new = !seen.contains(plan);
        seen.push(plan.clone());
        is_new
    };
    let distinct = tiers
        .into_iter()
        .map(|tier| Vec::from_iter(tier.into_iter().flatten().filter(&mut is_new)));
    distinct.filter(|tier| !tier.is_empty()).collect()
}

struct Evidence<'a> {
    plan: &'a Plan,
    observed: &'a ObservedRun,
}

impl Evidence<'_> {
    fn tiers(&self) -> Vec<Vec<Option<Plan>>> {
        let involved = self.involved();
        let involvement = &self.observed.involvement;
        let with_involved = |more: Entries| self.plan_with(&(&more | &involved));
        let related = with_involved(&self.on_node() | &self.last_calls());
        let steps = with_involved(self.earlier(|entry, _| entry.kind.step));
        let all = with_involved(self.earlier(|_, _| true));
        let first = self.plan_with(&involved);
        if involvement.workload.is_none() || involvement.node.is_some() {
            return vec![
                vec![first, with_involved(self.on_node()), related],
                vec![steps, all],
            ];
        }
        // An incorrect response may be a race that needs more attempts, with or without the faults.
        let longer = |plan: Plan| Plan {
            time: plan.time.max(rounded(self.plan.time / 2)),
            ..plan
        };
        let without_faults = self.plan_with(&Entries::new()).map(longer);
        vec![
            vec![first, without_faults, self.repeated(&involved)],
            vec![related, all],
        ]
    }

    /// Returns the matching entries that started before the violation.
    fn earlier(&self, matches: impl Fn(&PlannedFault, &FaultInterval) -> bool) -> Entries {
        let period = self.observed.involvement.period_ns.as_ref();
        let intervals = self.observed.timeline.faults.values();
        intervals
            .filter(|one| period.is_none_or(|period| one.start_ns() <= *period.end()))
            .filter(|one| {
                self.plan
                    .faults
                    .get(one.position as usize)
                    .is_some_and(|entry| matches(entry, one))
            })
            .map(|one| one.position as usize)
            .collect()
    }

    /// Returns the entries that acted on the node at fault. A call acts on all nodes, whichever receives it.
    fn on_node(&self) -> Entries {
        let node = self.observed.involvement.node;
        self.earlier(|entry, one| {
            entry.call().is_none() && node.is_some_and(|node| one.nodes.contains(&node))
        })
    }

    /// Returns the entries that were active around the violation, or else the nearest one on its node.
    fn involved(&self) -> Entries {
        let Some(period) = &self.observed.involvement.period_ns else {
            return self.on_node().into_iter().take(1).collect();
        };
        let mut entries = self.earlier(|_, one| {
            one.end_ns()
                .is_none_or(|end| end + RECENT_NS >= *period.start())
        });
        entries.extend(self.on_node().last());
        entries
    }

    fn accepted_calls(&self) -> impl Iterator<Item = (&str, usize)> {
        let accepted = self.earlier(|_, one| {
            let response = self.observed.timeline.response(one.position);
            response.map_or(one.was_effective(), |one| {
                one.observed == Some(Outcome::Accepted)
            })
        });
        accepted
            .into_iter()
            .filter_map(|at| Some((self.plan.faults[at].call()?, at)))
    }

    /// Returns the last successful call of each name.
    fn last_calls(&self) -> Entries {
        BTreeMap::from_iter(self.accepted_calls())
            .into_values()
            .collect()
    }

    /// Returns a plan that repeats the involved faults for up to half of the original schedule. A fault catches at most
    /// one request of each client, so the plan also has more clients.
    fn repeated(&self, involved: &Entries) -> Option<Plan> {
        let mut entries = involved.clone();
        entries.retain(|at| !self.plan.faults[*at].kind.step);
        let mut plan = self.plan_with(&entries)?;
        let (mut round, period) = (plan.faults.clone(), plan.time.checked_sub(AFTERWARDS)?);
        if round.is_empty() {
            return None;
        }
        while 2 * (plan.faults.len() + round.len()) <= self.plan.faults.len()
            && 2 * (plan.time + period) <= self.plan.time
        {
            for entry in &mut round {
                entry.at += period * u32::from(entry.when.is_none());
                entry.progress = StoreProgress::default();
            }
            plan.faults.extend_from_slice(&round);
            plan.time += period;
        }
        let workload = &mut plan.workloads[0];
        (workload.clients, workload.keys) = (
            workload.clients.saturating_mul(2),
            workload.keys.saturating_mul(2),
        );
        runnable(plan)
    }

    /// Adds the entries without which these cannot run: those that arm their triggers, and those that add their nodes.
    fn with_prerequisites(&self, entries: &Entries) -> Entries {
        let (faults, mut all) = (&self.plan.faults, entries.clone());
        for at in (0..faults.len()).rev() {
            if !all.contains(&at) {
                continue;
            }
            if faults[at].when.is_some() {
                all.extend(at.checked_sub(1));
            }
            for spare in faults[at]
                .target
                .named()
                .into_iter()
                .filter(|node| *node >= self.plan.cluster.nodes)
            {
                all.extend((0..at).filter(|earlier| {
                    faults[*earlier].kind == &MEMBER
                        && faults[*earlier].target.named().contains(&spare)
                }));
            }
        }
        all
    }

    /// Returns a plan with these entries and one workload, or `None` if it would be invalid.
    fn plan_with(&self, entries: &Entries) -> Option<Plan> {
        let entries = self.with_prerequisites(entries);
        let mut plan = self.plan.clone();
        plan.faults = entries
            .iter()
            .map(|at| self.plan.faults[*at].clone())
            .collect();
        forget_counts(&mut plan);
        if plan
            .faults
            .iter()
            .any(|entry| entry.progress.snapshots.is_some())
        {
            plan.cluster.snapshot_every = plan.cluster.snapshot_every.min(Some(SNAPSHOT_EVERY));
        }
        self.keep_workload(&mut plan);
        self.skip_rollout(&mut plan, &entries);
        plan = without_gaps(plan)?;
        if plan.faults.is_empty() {
            let needed = self.observed.seen_at(self.plan).unwrap_or_default() + AFTERWARDS;
            plan.time = rounded(needed.min(plan.time / 2))
                .max(SHORTEST)
                .min(plan.time);
        }
        for cut in [Cut::Spares, Cut::Nodes] {
            plan = without(&plan, &[cut]).unwrap_or(plan);
        }
        runnable(plan)
    }

    /// Keeps the involved workload. A failure of a node involves none, and gets the first.
    fn keep_workload(&self, plan: &mut Plan) {
        let total: f64 = plan.workloads.iter().map(|one| one.rate).sum();
        let position = self.observed.involvement.workload.unwrap_or_default();
        let mut workload = plan.workloads.swap_remove(position);
        workload.rate = (workload.rate * RATE_FACTOR)
            .min(total)
            .min(RATE_MAX.max(workload.rate));
        workload.starts_at = Duration::ZERO;
        // These shapes would leave a short run with little load.
        if matches!(workload.load, Load::Ramp | Load::Pauses) {
            workload.load = Load::Steady;
        }
        plan.workloads = vec![workload];
    }

    /// Starts the cluster with the releases and the encryption level that the omitted entries established.
    fn skip_rollout(&self, plan: &mut Plan, kept: &Entries) {
        for at in &self.earlier(|_, one| one.was_effective()) - kept {
            if let Some(release) = Roll::of(&self.plan.faults[at]).and_then(|roll| roll.release) {
                let nodes = &self.observed.timeline.faults[&(at as u32)].nodes;
                for node in nodes.iter().filter(|node| **node < plan.cluster.nodes) {
                    plan.cluster
                        .releases
                        .insert(node_name(*node), release.clone());
                }
            }
        }
        plan.cluster
            .releases
            .retain(|_, release| *release != plan.cluster.release);
        for level in [Encryption::Keys, Encryption::Storage, Encryption::Raft] {
            let last = level.changes().last().map(|call| call.to_string());
            let mut calls = self.accepted_calls();
            match calls.find(|(call, _)| Some(*call) == last.as_deref()) {
                _ if level <= plan.cluster.encryption => {}
                Some((_, at)) if !kept.contains(&at) => plan.cluster.encryption = level,
                _ => return,
            }
        }
    }
}

#[cfg(test)]
pub(super) mod tests {
    use elle_rs::history::{Event, FaultEvent, FaultStep};
    use keyquake_findings::Involvement;
    use keyquake_record::Timeline;

    use super::*;

    /// Returns the timeline of a run in which every entry is on time and takes effect.
    pub fn timeline(plan: &Plan) -> Timeline {
        let events = Vec::from_iter((0..).zip(&plan.faults).flat_map(|(fault, entry)| {
            [
                (FaultStep::Armed, entry.at),
                (FaultStep::Effective, entry.at),
                (FaultStep::Healed, entry.at + entry.hold),
            ]
            .map(|(step, at)| {
                Event::Fault(FaultEvent {
                    index: 0,
                    time_ns: at.as_nanos() as u64,
                    fault,
                    name: entry.title(),
                    nodes: entry.target.named(),
                    step,
                    evidence: String::new(),
                })
            })
        }));
        Timeline {
            main_ns: Some(0),
            ..Timeline::of(&events, &Default::default())
        }
    }

    fn first_tier(workload: Option<usize>, node: Option<u16>, second: Option<u64>) -> Vec<Plan> {
        let plan = Plan::parse(
            r#"
            format = 1
            seed = 1
            time = "60s"
            cluster = { system = "reference", nodes = 5, spares = 1, encryption = "keys", snapshot-every = 3000 }
            workloads = [{ name = "register" }, { name = "append", rate = 20.0 }]
            faults = [
              { at = "2s", fault = "admin", call = "enable-storage-envelope" },
              { at = "10s", for = "1s", fault = "pause", target = "n1" },
              { at = "20s", fault = "member", change = "add-learner", target = "n6" },
              { at = "30s", for = "1s", fault = "kill", target = "n5", progress = { writes = 7000, snapshots = 2 } },
              { at = "40s", for = "1s", fault = "kill", target = "n6" },
            ]"#,
        )
        .unwrap();
        let period_ns = second
            .map(|second| second * 1_000_000_000)
            .map(|ns| ns..=ns);
        let involvement = Involvement {
            workload,
            node,
            period_ns,
        };
        let observed = ObservedRun {
            timeline: timeline(&plan),
            progress: None,
            involvement,
        };
        let mut tier = candidates(&plan, &observed).remove(0);
        let prefix = tier.pop_if(|plan| plan.workloads.len() == 2);
        assert_eq!(prefix.is_some(), second == Some(11));
        tier
    }

    fn entries(plan: &Plan) -> Vec<String> {
        plan.faults
            .iter()
            .map(|one| format!("{} {}", one.kind, one.target))
            .collect()
    }

    #[test]
    fn failed_node_keeps_its_fault_and_the_state_before_it() {
        let plan = &first_tier(None, Some(4), Some(31))[0];
        assert_eq!(entries(plan), ["kill n3"]);
        assert_eq!(
            (plan.all_nodes(), plan.workloads.len(), plan.time.as_secs()),
            (3, 1, 7)
        );
        assert_eq!(plan.cluster.encryption, Encryption::Storage);
        let progress = plan.faults[0].progress;
        assert_eq!((progress.writes, progress.snapshots), (None, Some(1)));
        assert_eq!(plan.cluster.snapshot_every, Some(SNAPSHOT_EVERY));
    }

    #[test]
    fn spare_node_keeps_the_step_that_adds_it() {
        assert_eq!(
            entries(&first_tier(None, Some(5), Some(41))[0]),
            ["member n4", "kill n4"]
        );
        assert_eq!(entries(&first_tier(None, Some(5), None)[0]), ["member n4"]);
    }

    #[test]
    fn incorrect_response_keeps_its_workload_with_and_without_the_active_fault() {
        let plans = first_tier(Some(1), None, Some(11));
        assert_eq!(
            Vec::from_iter(plans.iter().map(entries)),
            [vec!["pause n1"], vec![], vec!["pause n1"; 2]]
        );
        assert!(
            plans
                .iter()
                .all(|plan| plan.workloads[0].name.name == "append")
        );
    }
}
