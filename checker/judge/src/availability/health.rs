//! Derives the [`Requirements`] of a run by tracking which voters are up, connected and not slowed down.
//!
//! The effect of a fault follows from its kind and from the links that it cuts. Only the probe records when an operator
//! step takes a process down, so the effect of a step is unknown in a run without the probe.
//!
//! These nodes must serve during each fault or step:
//!
//! - `kill`, `restart`, `pause` and `power-loss`: all other nodes.
//! - A partition, or `network-hold` on all packets between nodes: a majority whose nodes can reach each other in both
//!   directions. In a partial partition, these are the nodes that can reach the leader.
//! - Other network faults: the leader and the nodes with intact links to it and to the clients, if they are a majority.
//! - `clock` and operator steps: all running nodes, except one that is joining or leaving. The same applies to KMS
//!   faults, if none of them overlaps a step or another kind of fault.
//! - Crash and pause loops, resource limits, disk faults, `task` and other KMS faults: all other nodes, as soon as one
//!   of them leads.
//! - A fault with `answers-to`, a step that halts nodes, or an outage by design: none.
//!
//! A node that exits by itself still has to serve while no fault or step is active.
//!
//! If each stream has its own leader, only that of the registers is recorded. Any node may lead the other workloads.

use std::collections::{BTreeMap, BTreeSet};

use elle_rs::history::{Event, FaultEvent, FaultStep, Phase};
use keyquake_record::{Leadership, LinkFacts, StepOutcome, Timeline};
use keyquake_rollout::Outcome;

use super::backoff::ReconnectBackoff;
use super::requirements::{Activity, Demand, Members, Period, Requirements};
use crate::expectations::{Expectations, FaultEffect};
use crate::run::Run;

type Nodes = BTreeSet<u16>;

/// Returns the requirements of a run whose cluster starts with this many voters.
pub(crate) fn requirements(
    run: &Run<'_>,
    voters: u16,
    expectations: &Expectations,
) -> Requirements {
    let led_by = |leaders: &[Leadership]| Requirements {
        periods: periods(run, leaders, voters, expectations),
        starved: run.observed.starved[..].into(),
        bound_ns: expectations.promises.recovery_bound_ns,
        has_optional_commands: !expectations.promises.has_rollout,
        of_others: None,
    };
    let has_other_leaders = expectations.promises.register_stream.is_some();
    Requirements {
        of_others: has_other_leaders.then(|| Box::new(led_by(&[]))),
        ..led_by(&run.observed.leaders)
    }
}

/// If `leaders` is empty, any node may have led.
fn periods(
    run: &Run<'_>,
    leaders: &[Leadership],
    voters: u16,
    expectations: &Expectations,
) -> Vec<Period> {
    let mut health = Health {
        voters: (0..voters).collect(),
        backoff: ReconnectBackoff::new(expectations.promises.max_backoff_ns),
        ..Health::default()
    };
    let mut periods = Vec::new();
    let mut current = Period::default();
    for (now_ns, change) in changes(run, leaders, expectations) {
        health.apply(&change, now_ns, run, expectations);
        // A new leader is observed some time after the disruption that caused its election.
        let soon = now_ns + 1..=now_ns.saturating_add(expectations.promises.recovery_bound_ns);
        let is_soon = |leader: &Leadership| soon.contains(&leader.since_ns);
        let healthy = health.majority();
        let was_member = |node| current.members().is_some_and(|all| all.contains_key(&node));
        let leader_stays = health
            .leader
            .is_some_and(|node| healthy.contains(&node) && was_member(node))
            && !leaders.iter().any(is_soon);
        // An election alone does not restart the bound, or a store could hold elections forever instead of serving.
        let continues = leader_stays || !change.is_disruption();
        let next = Period {
            time: current.time.clone(),
            ..health.period(healthy, current.members().filter(|_| continues), now_ns)
        };
        if next != current {
            current.time.end = now_ns;
            periods.push(current);
            current = Period {
                time: now_ns..now_ns,
                ..next
            };
        }
    }
    current.time.end = u64::MAX;
    periods.push(current);
    periods.retain(|period| !period.time.is_empty());
    periods
}

/// A change in the state of the cluster.
enum Change<'a> {
    Event(&'a Event),
    Outcome(&'a StepOutcome),
    Leader(u16),
    Down(u16),
    Up(u16),
    Damaged(u16),
    /// The nodes that this fault stalled can take part in a failover again.
    Recovered(u32),
}

impl Change<'_> {
    /// Returns whether the change can make a correct store hold an election.
    fn is_disruption(&self) -> bool {
        !matches!(
            self,
            Change::Leader(_) | Change::Event(Event::Op(_) | Event::Phase(_))
        )
    }
}

/// Returns the changes of a run in chronological order.
fn changes<'a>(
    run: &Run<'a>,
    leaders: &[Leadership],
    expectations: &Expectations,
) -> Vec<(u64, Change<'a>)> {
    let mut all = Vec::from_iter(
        run.events
            .iter()
            .map(|event| (event.time_ns(), Change::Event(event))),
    );
    for outcome in &run.timeline.outcomes {
        all.push((outcome.event.time_ns, Change::Outcome(outcome)));
    }
    for leader in leaders {
        all.push((leader.since_ns, Change::Leader(leader.node)));
    }
    for down in run.observed.probes.iter().flat_map(|log| &log.downtimes) {
        all.push((down.from_ns, Change::Down(down.node)));
        all.push((down.until_ns, Change::Up(down.node)));
    }
    for (node, since_ns) in &expectations.damaged_nodes {
        all.push((*since_ns, Change::Damaged(*node)));
    }
    for fault in run.timeline.faults.values() {
        if let Some(healed_ns) = fault.time_of(FaultStep::Healed)
            && stalls_nodes(&fault.facts.kind, expectations)
        {
            let recovered_ns = healed_ns.saturating_add(expectations.promises.stall_recovery_ns);
            all.push((recovered_ns, Change::Recovered(fault.position)));
        }
    }
    all.sort_by_key(|(time_ns, _)| *time_ns);
    all
}

/// Returns whether a fault of this kind leaves its nodes unable to take part in a failover for a while.
fn stalls_nodes(kind: &str, expectations: &Expectations) -> bool {
    use FaultEffect::{DegradesNodes, DisablesNodes, SkewsClocks};
    expectations.promises.stall_recovery_ns > 0
        && !expectations.terminating_faults.always.contains(&kind)
        && matches!(
            expectations.effect_of(kind),
            Some(DisablesNodes | DegradesNodes | SkewsClocks)
        )
}

/// Returns whether a step halted nodes or caused an expected outage. The history records this only after the fact.
fn is_disruptive(step: u32, run: &Run<'_>) -> bool {
    let Timeline {
        faults, outcomes, ..
    } = run.timeline;
    let time = faults[&step].start_ns()..=faults[&step].end_ns().unwrap_or(u64::MAX);
    let halts = |outcome: &StepOutcome| match outcome.event.node {
        Some(_) => outcome.observed != Some(Outcome::Serves),
        None => matches!(outcome.observed, Some(Outcome::Halts(_))),
    };
    let is_outage =
        |event: &Event| matches!(event, Event::Outage(_)) && time.contains(&event.time_ns());
    outcomes
        .iter()
        .any(|one| one.event.fault == step && halts(one))
        || run.events.iter().any(is_outage)
}

/// The effect of an active fault or step.
enum Disturbance {
    /// These nodes are unreachable from the other nodes.
    Unreachable(Nodes),
    /// These nodes are degraded, and one of them may still be the leader.
    Degraded(Nodes),
    /// These directed links drop all traffic.
    Cut(Vec<(u16, u16)>),
    /// These links are slow or unreliable.
    Impaired(LinkFacts),
    WrongClocks(Nodes),
    /// An operator step, which may take one node at a time out of service, for example to stop it gracefully.
    Step,
    /// Any node may be affected.
    Unknown,
}

#[derive(Default)]
struct Health {
    phase: Option<Phase>,
    is_out_by_design: bool,
    leader: Option<u16>,
    voters: Nodes,
    /// The nodes that may or may not be voters, by the step that adds or removes them. They count as voters that are
    /// down, which is safe in both cases.
    changing: BTreeMap<u32, u16>,
    active: BTreeMap<u32, (Activity, Disturbance)>,
    /// The nodes that can't take part in a failover yet, by the healed fault that stalled them.
    stalled: BTreeMap<u32, Nodes>,
    /// The nodes that have no running process.
    down: Nodes,
    /// The nodes that exited although no fault or step stopped them.
    exited: Nodes,
    /// The nodes that a step halted or that refused to start, each with whether that outcome was a violation.
    halted: BTreeMap<u16, bool>,
    damaged: Nodes,
    /// The nodes that the latest group of overlapping faults affected.
    affected: Nodes,
    backoff: ReconnectBackoff,
}

impl Health {
    fn apply(
        &mut self,
        change: &Change<'_>,
        now_ns: u64,
        run: &Run<'_>,
        expectations: &Expectations,
    ) {
        match *change {
            Change::Event(Event::Op(_)) => self.phase = self.phase.or(Some(Phase::Main)),
            Change::Event(Event::Phase(event)) => self.phase = Some(event.phase),
            Change::Event(Event::Outage(outage)) => self.is_out_by_design = outage.begins,
            Change::Event(Event::Fault(fault)) => self.fault(fault, run, expectations),
            Change::Event(Event::Exit(exit)) => {
                self.exited.insert(exit.node);
            }
            Change::Event(Event::Outcome(_)) => {}
            Change::Outcome(outcome) => self.outcome(outcome),
            Change::Leader(node) => self.leader = Some(node),
            Change::Down(node) => {
                self.down.insert(node);
                // Nobody tries to connect to a spare node.
                if self.voters.contains(&node) {
                    self.backoff.start_fault(&[node], now_ns);
                }
            }
            Change::Up(node) => {
                self.down.remove(&node);
                self.exited.remove(&node);
                self.backoff.extend(&[node], now_ns);
            }
            Change::Damaged(node) => {
                self.damaged.insert(node);
            }
            Change::Recovered(fault) => {
                self.stalled.remove(&fault);
            }
        }
    }

    fn fault(&mut self, event: &FaultEvent, run: &Run<'_>, expectations: &Expectations) {
        let (position, nodes) = (event.fault, Nodes::from_iter(event.nodes.iter().copied()));
        let facts = &run.timeline.faults[&position].facts;
        match event.step {
            FaultStep::Ineffective if !self.active.contains_key(&position) => return,
            FaultStep::Armed => {
                let change = expectations.member_changes.get(&position);
                self.changing
                    .extend(change.map(|change| (position, change.node)));
            }
            _ => {}
        }
        let is_lossy = expectations.lossy_faults.contains(&position);
        self.backoff
            .record(event.step, &event.nodes, is_lossy, event.time_ns);
        let stalls = stalls_nodes(&facts.kind, expectations);
        if event.step == FaultStep::Healed {
            self.active.remove(&position);
            if expectations
                .terminating_faults
                .always
                .contains(&&*facts.kind)
            {
                self.exited = &self.exited - &nodes;
            }
            self.stalled.extend(stalls.then_some((position, nodes)));
            self.end_member_change(position, run.timeline, expectations);
            return;
        }
        if self.active.is_empty() {
            self.affected.clear();
        }
        self.affected.extend(&nodes);
        let effect = expectations.effect_of(&facts.kind);
        let has_downtimes = run.observed.probes.is_some();
        let disturbance = match effect.filter(|_| expectations.members.is_some()) {
            Some(FaultEffect::Step) if has_downtimes && !is_disruptive(position, run) => {
                Disturbance::Step
            }
            Some(FaultEffect::Task) if has_downtimes => Disturbance::Degraded(nodes),
            Some(FaultEffect::SkewsClocks) if !stalls => Disturbance::WrongClocks(nodes),
            Some(FaultEffect::DegradesNodes | FaultEffect::SkewsClocks) => {
                Disturbance::Degraded(nodes)
            }
            Some(FaultEffect::DisablesNodes) => Disturbance::Unreachable(nodes),
            Some(FaultEffect::CutsLinks)
                if event.step == FaultStep::Effective && !facts.cuts.is_empty() =>
            {
                Disturbance::Cut(facts.cuts.clone())
            }
            Some(FaultEffect::CutsLinks) if event.step == FaultStep::Effective => facts
                .impaired
                .clone()
                .map_or(Disturbance::Unknown, Disturbance::Impaired),
            _ => Disturbance::Unknown,
        };
        let activity = match effect {
            Some(FaultEffect::Step) => Activity::Step,
            _ => Activity::Fault,
        };
        self.active.insert(position, (activity, disturbance));
    }

    fn outcome(&mut self, outcome: &StepOutcome) {
        let Some(node) = outcome.event.node else {
            return;
        };
        self.exited.remove(&node);
        match outcome.observed {
            Some(Outcome::Serves) => {
                self.halted.remove(&node);
            }
            // These outcomes concern the node's files.
            Some(Outcome::Unchanged | Outcome::Changed) => {}
            _ => {
                // Once a start has failed, later ones are allowed to fail too, but the store is still at fault.
                *self.halted.entry(node).or_default() |= outcome.is_violation();
            }
        }
    }

    /// Applies the membership change of a finished step. If its outcome is unknown, the node stays in `changing`.
    fn end_member_change(&mut self, step: u32, timeline: &Timeline, expectations: &Expectations) {
        let Some(change) = expectations.member_changes.get(&step) else {
            return;
        };
        match timeline.response(step).map(|response| &response.observed) {
            Some(Some(Outcome::Accepted)) => {
                self.voters.remove(&change.node);
                self.voters.extend(change.votes.then_some(change.node));
                self.changing.retain(|_, node| *node != change.node);
            }
            None | Some(Some(Outcome::Refused(_) | Outcome::Failed)) => {
                self.changing.remove(&step);
            }
            Some(_) => {}
        }
    }

    fn quorum(&self) -> usize {
        BTreeSet::from_iter(self.voters.iter().chain(self.changing.values())).len() / 2 + 1
    }

    /// Returns the voters that would be running if the store were correct.
    fn expected_up(&self) -> Nodes {
        let mut nodes =
            &(&self.voters - &self.damaged) - &self.changing.values().copied().collect();
        nodes.retain(|node| match self.halted.get(node) {
            Some(is_violation) => *is_violation,
            None => self.exited.contains(node) || !self.down.contains(node),
        });
        nodes
    }

    /// Returns the nodes that form a connected majority. The set is empty if there is none, or if it is unknown.
    fn majority(&self) -> Nodes {
        let mut up = &self.expected_up() - &self.exited;
        up.retain(|node| !self.halted.contains_key(node));
        let (mut cut, mut is_partial) = (Vec::new(), false);
        // A stalled node still serves, so it matters only if another fault may require a failover.
        let mut degraded =
            Vec::from_iter(self.stalled.values().filter(|_| !self.active.is_empty()));
        for (_, disturbance) in self.active.values() {
            match disturbance {
                // The fault could not be healed, so the state of the cluster is unknown.
                _ if self.phase != Some(Phase::Main) => up.clear(),
                Disturbance::Unknown => up.clear(),
                Disturbance::Unreachable(nodes) => up = &up - nodes,
                Disturbance::Degraded(nodes) => degraded.push(nodes),
                Disturbance::Cut(links) => cut.extend(links),
                Disturbance::Impaired(links) => {
                    cut.extend(&links.between_nodes);
                    up = &up - &links.with_clients;
                    // Heartbeats may still arrive, so the leader need not be replaced.
                    is_partial |= !links.blocks_all || !links.with_clients.is_empty();
                }
                Disturbance::Step | Disturbance::WrongClocks(_) => {}
            }
        }
        up.retain(|node| !degraded.iter().any(|nodes| nodes.contains(node)));
        let reached_by = |node: u16| {
            let is_linked =
                |other: &u16| !cut.contains(&(node, *other)) && !cut.contains(&(*other, node));
            Nodes::from_iter(up.iter().copied().filter(is_linked))
        };
        let is_majority = |nodes: &Nodes| nodes.len() >= self.quorum();
        // A degraded node may remain the leader, and in a partial partition only some nodes can reach the leader. In
        // both cases, the majority can only be determined if the leader is known.
        let leader = self.leader.filter(|leader| up.contains(leader));
        let by_leader = leader.map(reached_by).filter(is_majority);
        let mut groups = up.iter().map(|node| reached_by(*node)).filter(is_majority);
        let is_clique = |group: &Nodes| group.iter().all(|node| reached_by(*node) == *group);
        let clique = groups
            .find(is_clique)
            .filter(|_| degraded.is_empty() && !is_partial);
        clique.or(by_leader).unwrap_or_default()
    }

    /// Returns the current requirements. The recovery bound starts now, except for the `continuing` members.
    fn period(&self, healthy: Nodes, continuing: Option<&Members>, now_ns: u64) -> Period {
        let restart_ns = now_ns.max(self.backoff.reconnected_ns());
        let members = |nodes: Nodes| {
            let start_ns = |node| continuing.and_then(|all| all.get(&node).copied());
            Members::from_iter(
                nodes
                    .into_iter()
                    .map(|node| (node, start_ns(node).unwrap_or(restart_ns))),
            )
        };
        let activities = BTreeSet::from_iter(self.active.values().map(|(activity, _)| *activity));
        let activity = activities.last().copied().unwrap_or_default();
        let (expected, quorum) = (self.expected_up(), self.quorum());
        let demand = match activity {
            _ if self.phase.is_none() || self.is_out_by_design || expected.len() < quorum => {
                Demand::Exempt
            }
            // Nodes that the store lost without a fault are no excuse for an outage.
            Activity::Idle if healthy.is_empty() => Demand::AnyOf(members(expected)),
            Activity::Idle => Demand::EachOf(members(&healthy | &(&expected & &self.exited))),
            _ if healthy.is_empty() => Demand::Exempt,
            _ if activities.contains(&Activity::Step) => Demand::AnyOf(members(healthy)),
            _ => Demand::EachOf(members(healthy)),
        };
        let mut wrong_clocks = Nodes::new();
        for (_, disturbance) in self.active.values() {
            if let Disturbance::WrongClocks(nodes) = disturbance {
                let has_leader = self.leader.is_none_or(|leader| nodes.contains(&leader));
                wrong_clocks.extend(if has_leader { &self.voters } else { nodes });
            }
        }
        Period {
            time: now_ns..now_ns,
            demand,
            activity,
            quorum,
            follows_majority_fault: activity == Activity::Idle
                && (&self.expected_up() - &self.affected).len() < quorum,
            wrong_clocks,
        }
    }
}
