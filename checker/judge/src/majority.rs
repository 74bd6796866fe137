//! The periods in which the store must be available because a majority of the voters is up, connected and not slowed
//! down.
//!
//! The effect of a fault follows from its kind and from the recorded list of links that it cuts. Only the availability
//! probe records when an operator step takes a process down. The checks that use the workloads' histories don't have
//! this information, so they do not require availability while a step is in progress.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use elle_rs::history::{Event, FaultEvent, FaultStep, Kind, Phase};
use keyquake_record::{Facts, FaultFacts, Leadership, ProbeLog, StarvedTime, StepOutcome};
use keyquake_rollout::Outcome;

use crate::expectations::{Expectations, FaultEffect, MemberChange};
use crate::outages::NodeOutages;
use crate::run::Run;

/// A period in which a fixed set of members must be available.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct MajorityTime {
    pub since_ns: u64,
    pub until_ns: u64,
    /// The members that form a connected majority, each mapped to the time from which it must be available. This is the
    /// last time that a fault affected the leader, the majority or the member itself.
    pub members: BTreeMap<u16, u64>,
    /// The number of voters in the cluster.
    voters: usize,
    pub has_fault: bool,
    pub has_step: bool,
}

impl MajorityTime {
    /// Returns the last time that a fault affected the leader or the majority.
    pub fn hit_ns(&self) -> u64 {
        self.members.values().copied().min().unwrap_or_default()
    }

    /// Returns the earliest time at which a quorum of the members is required to be available.
    pub fn quorum_ready_ns(&self) -> u64 {
        let mut ready = Vec::from_iter(self.members.values().copied());
        ready.sort_unstable();
        ready.get(self.voters / 2).copied().unwrap_or(u64::MAX)
    }

    /// Returns the part of the period after `time_ns`. Any time in `members` that is earlier than `time_ns` becomes
    /// `time_ns`.
    fn after(&self, time_ns: u64) -> MajorityTime {
        let members = self.members.iter();
        MajorityTime {
            since_ns: self.since_ns.max(time_ns),
            until_ns: self.until_ns,
            members: members
                .map(|(node, ready)| (*node, time_ns.max(*ready)))
                .collect(),
            ..*self
        }
    }
}

/// The effect of an active fault or step.
enum Disturbance {
    /// These nodes are unreachable from the other nodes.
    Unreachable(Vec<u16>),
    /// The nodes are degraded, and one of them may still be the leader.
    Degraded(Vec<u16>),
    /// These directed links drop all traffic.
    Cut(Vec<(u16, u16)>),
    /// Any node may be affected.
    Anywhere,
    /// Clocks are skewed, but every node must still serve requests.
    WrongClocks,
    /// An operator step. If it adds or removes a node, that node is treated as an unavailable voter.
    Step(Option<u16>),
}

/// A change in the state of nodes that the history does not record as an event.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Transition {
    Down(u16),
    Up(u16),
    /// The nodes that this fault paused, slowed or gave a wrong clock can take part in a failover again.
    Recovered(u32),
}

/// Finds the periods with an intact majority, one event at a time.
#[derive(Default)]
pub(crate) struct Majorities {
    pub found: Vec<MajorityTime>,
    /// Whether the periods are used to check the availability probe. If so, they also include operator steps and
    /// fault-free periods.
    is_for_probe: bool,
    /// The operator steps that halted nodes or caused an expected outage. The history records these effects only after
    /// the fact.
    disruptive_steps: BTreeSet<u32>,
    transitions: BTreeSet<(u64, Transition)>,
    /// The nodes that have no running process.
    down: BTreeSet<u16>,
    stall_recovery_ns: u64,
    /// The faults that always restart their nodes.
    restarting_faults: Vec<&'static str>,
    /// The voting members, or `None` if they are unknown.
    members: Option<BTreeSet<u16>>,
    facts: Facts,
    effects: BTreeMap<&'static str, FaultEffect>,
    changes: BTreeMap<u32, MemberChange>,
    leaders: VecDeque<Leadership>,
    leader: Option<u16>,
    bound_ns: u64,
    active: BTreeMap<u32, Disturbance>,
    is_out_by_design: bool,
    is_over: bool,
    /// The nodes that exited unexpectedly, and have not served a request since.
    exited: BTreeSet<u16>,
    /// The nodes that a step has halted, or that refused to start.
    halted: BTreeSet<u16>,
    /// See [`Expectations::damaged_nodes`].
    damaged_nodes: BTreeMap<u16, u64>,
    outages: NodeOutages,
    /// The members that must be available as of the last event. See [`MajorityTime::members`] for the values.
    now: BTreeMap<u16, u64>,
}

impl Majorities {
    pub fn new(expectations: &Expectations) -> Majorities {
        Majorities {
            members: expectations.members.map(|members| (0..members).collect()),
            facts: expectations.facts.clone(),
            effects: expectations.fault_effects.iter().copied().collect(),
            changes: expectations.member_changes.clone(),
            damaged_nodes: expectations.damaged_nodes.clone(),
            leaders: expectations.leaders.iter().copied().collect(),
            bound_ns: expectations.recovery_bound_ns,
            outages: NodeOutages::new(expectations.max_backoff_ns),
            stall_recovery_ns: expectations.stall_recovery_ns,
            restarting_faults: expectations.terminating_faults.always.clone(),
            ..Majorities::default()
        }
    }

    pub fn for_probe(expectations: &Expectations, log: &ProbeLog, run: &Run<'_>) -> Majorities {
        let is_disruptive = |outcome: &&StepOutcome| match outcome.event.node {
            Some(_) => outcome.observed != Some(Outcome::Serves),
            None => matches!(outcome.observed, Some(Outcome::Halts(_))),
        };
        let outcomes = run.timeline.outcomes.iter().filter(is_disruptive);
        let mut disruptive_steps = BTreeSet::from_iter(outcomes.map(|outcome| outcome.event.fault));
        for event in run
            .events
            .iter()
            .filter(|event| matches!(event, Event::Outage(_)))
        {
            let active = run.timeline.faults.values().filter(|fault| {
                (fault.start_ns()..=fault.end_ns().unwrap_or(u64::MAX)).contains(&event.time_ns())
            });
            disruptive_steps.extend(active.map(|fault| fault.position));
        }
        let transitions = log.downtimes.iter().flat_map(|down| {
            [
                (down.from_ns, Transition::Down(down.node)),
                (down.until_ns, Transition::Up(down.node)),
            ]
        });
        Majorities {
            is_for_probe: true,
            disruptive_steps,
            transitions: transitions.collect(),
            ..Majorities::new(expectations)
        }
    }

    pub fn event(&mut self, event: &Event) {
        if self.members.is_none() {
            return;
        }
        let now_ns = event.time_ns();
        while self
            .transitions
            .first()
            .is_some_and(|(time_ns, _)| *time_ns <= now_ns)
            && let Some((time_ns, transition)) = self.transitions.pop_first()
        {
            self.change_leaders(time_ns);
            self.apply(transition, time_ns);
            self.update(time_ns);
        }
        self.change_leaders(now_ns);
        match event {
            Event::Op(op) => {
                let serves = op.kind == Kind::Ok && !self.exited.is_empty();
                if !serves || !op.node.is_some_and(|node| self.exited.remove(&node)) {
                    return;
                }
            }
            Event::Exit(exit) => {
                self.exited.insert(exit.node);
            }
            Event::Outcome(outcome) => {
                let observed = outcome.observed.parse::<Outcome>();
                match outcome.node {
                    Some(node) if observed == Ok(Outcome::Serves) => {
                        self.halted.remove(&node);
                    }
                    Some(node) => {
                        self.halted.insert(node);
                    }
                    None => self.change_members(outcome.fault, observed.ok()),
                }
            }
            Event::Outage(outage) => self.is_out_by_design = outage.begins,
            Event::Phase(phase) => self.is_over |= phase.phase != Phase::Main,
            Event::Fault(fault) => self.fault(fault),
        }
        self.update(now_ns);
    }

    /// Applies the leader changes up to this time.
    fn change_leaders(&mut self, now_ns: u64) {
        while let Some(next) = self.leaders.pop_front_if(|next| next.since_ns <= now_ns) {
            self.leader = Some(next.node);
            self.update(next.since_ns);
        }
    }

    fn apply(&mut self, transition: Transition, now_ns: u64) {
        match transition {
            Transition::Down(node) => {
                self.down.insert(node);
                self.outages.start_fault(&[node], now_ns);
            }
            Transition::Up(node) => {
                self.down.remove(&node);
                self.exited.remove(&node);
                self.outages.extend(&[node], now_ns);
            }
            Transition::Recovered(fault) => {
                self.active.remove(&fault);
            }
        }
    }

    fn fault(&mut self, fault: &FaultEvent) {
        match fault.step {
            FaultStep::Armed => self.outages.start_fault(&fault.nodes, fault.time_ns),
            _ => self.outages.extend(&fault.nodes, fault.time_ns),
        }
        let FaultFacts { kind, cuts, .. } = self.facts.of_fault(fault);
        let effect = self.effects.get(&*kind);
        let stalls = self.stall_recovery_ns > 0
            && !self.restarting_faults.contains(&&*kind)
            && matches!(
                effect,
                Some(
                    FaultEffect::DisablesNodes
                        | FaultEffect::DegradesNodes
                        | FaultEffect::SkewsClocks
                )
            );
        if fault.step == FaultStep::Healed {
            self.active.remove(&fault.fault);
            if stalls {
                self.active
                    .insert(fault.fault, Disturbance::Degraded(fault.nodes.clone()));
                let recovered_ns = fault.time_ns.saturating_add(self.stall_recovery_ns);
                self.transitions
                    .insert((recovered_ns, Transition::Recovered(fault.fault)));
            }
            return;
        }
        let disturbance = match effect {
            Some(FaultEffect::Step)
                if self.is_for_probe && !self.disruptive_steps.contains(&fault.fault) =>
            {
                Disturbance::Step(self.changes.get(&fault.fault).map(|change| change.node))
            }
            Some(FaultEffect::Task) if self.is_for_probe => {
                Disturbance::Degraded(fault.nodes.clone())
            }
            Some(FaultEffect::SkewsClocks) if self.is_for_probe && !stalls => {
                Disturbance::WrongClocks
            }
            Some(FaultEffect::DisablesNodes) => Disturbance::Unreachable(fault.nodes.clone()),
            Some(FaultEffect::DegradesNodes | FaultEffect::SkewsClocks) => {
                Disturbance::Degraded(fault.nodes.clone())
            }
            Some(FaultEffect::CutsLinks)
                if fault.step == FaultStep::Effective && !cuts.is_empty() =>
            {
                Disturbance::Cut(cuts)
            }
            _ => Disturbance::Anywhere,
        };
        self.active.insert(fault.fault, disturbance);
    }

    /// Applies the outcome of a step that changes the membership.
    fn change_members(&mut self, step: u32, observed: Option<Outcome>) {
        let Some(change) = self.changes.get(&step) else {
            return;
        };
        match observed {
            Some(Outcome::Accepted) => {
                if let Some(members) = &mut self.members {
                    members.retain(|node| *node != change.node);
                    members.extend(change.votes.then_some(change.node));
                }
            }
            Some(Outcome::Refused(_) | Outcome::Failed) => {}
            _ => self.members = None,
        }
    }

    /// Recomputes the members that must be available from `now_ns` on, and starts a new period if anything has changed.
    fn update(&mut self, now_ns: u64) {
        let majority = self.majority(now_ns);
        let stays = |leader: &u16| {
            let next = self.leaders.front();
            let is_soon = |next: &Leadership| next.since_ns <= now_ns.saturating_add(self.bound_ns);
            majority.contains(leader) && self.now.contains_key(leader) && !next.is_some_and(is_soon)
        };
        let leader_stays = self.leader.as_ref().is_some_and(stays);
        let ready_ns = now_ns.max(self.outages.reconnected_ns());
        let members = majority.into_iter().map(|node| match self.now.get(&node) {
            Some(since_ns) if leader_stays => (node, *since_ns),
            _ => (node, ready_ns),
        });
        self.now = members.collect();
        let is_step = |one: &Disturbance| matches!(one, Disturbance::Step(_));
        let next = MajorityTime {
            since_ns: now_ns,
            until_ns: u64::MAX,
            members: self.now.clone(),
            voters: self.voters().map_or(0, |voters| voters.len()),
            has_fault: !self.active.values().all(is_step),
            has_step: self.active.values().any(is_step),
        };
        // Only the probe needs fault-free periods here. For the workloads, `fault_free` tracks them.
        let is_due = !next.members.is_empty() && (next.has_fault || self.is_for_probe);
        if let Some(last) = self
            .found
            .last_mut()
            .filter(|last| last.until_ns == u64::MAX)
        {
            let since_ns = now_ns;
            if is_due
                && next
                    == (MajorityTime {
                        since_ns,
                        ..last.clone()
                    })
            {
                return;
            }
            last.until_ns = now_ns;
        }
        if is_due {
            self.found.push(next);
        }
    }

    /// Returns the voters, including those that a step is adding or removing.
    fn voters(&self) -> Option<BTreeSet<u16>> {
        let mut voters = self.members.clone()?;
        for one in self.active.values() {
            if let Disturbance::Step(node) = one {
                voters.extend(node);
            }
        }
        Some(voters)
    }

    /// Returns the members that form a connected majority. The set is empty if there is no such majority, or if it
    /// can't be determined.
    fn majority(&self, now_ns: u64) -> BTreeSet<u16> {
        let is_anywhere = |one: &Disturbance| matches!(one, Disturbance::Anywhere);
        let Some(all) = self.voters().filter(|_| !self.is_out_by_design) else {
            return BTreeSet::new();
        };
        if self.is_over || self.active.values().any(is_anywhere) {
            return BTreeSet::new();
        }
        let mut up = &(&(&all - &self.exited) - &self.halted) - &self.down;
        up.retain(|node| {
            self.damaged_nodes
                .get(node)
                .is_none_or(|since_ns| now_ns < *since_ns)
        });
        let (mut cut, mut is_degraded) = (Vec::new(), false);
        for one in self.active.values() {
            match one {
                Disturbance::Unreachable(nodes) => up.retain(|node| !nodes.contains(node)),
                Disturbance::Degraded(nodes) => {
                    up.retain(|node| !nodes.contains(node));
                    is_degraded = true;
                }
                Disturbance::Cut(links) => cut.extend(links),
                Disturbance::Step(changing) => up.retain(|node| Some(*node) != *changing),
                Disturbance::Anywhere | Disturbance::WrongClocks => {}
            }
        }
        let reached_by = |node: u16| {
            let is_linked =
                |other: &&u16| !cut.contains(&(node, **other)) && !cut.contains(&(**other, node));
            up.iter()
                .filter(is_linked)
                .copied()
                .collect::<BTreeSet<_>>()
        };
        let is_majority = |nodes: &BTreeSet<u16>| 2 * nodes.len() > all.len();
        // A degraded node may remain the leader, and in a partial partition only some nodes can reach the leader. In
        // both cases, the majority can only be determined if the leader is known.
        let leader = self.leader.filter(|leader| up.contains(leader));
        let by_leader = leader.map(reached_by).filter(is_majority);
        let mut groups = up.iter().map(|node| reached_by(*node)).filter(is_majority);
        let is_clique =
            |group: &BTreeSet<u16>| group.iter().all(|node| reached_by(*node) == *group);
        let clique = groups.find(is_clique).filter(|_| !is_degraded);
        clique.or(by_leader).unwrap_or_default()
    }
}

/// Removes the periods of CPU starvation from `periods`. The recovery bound restarts after each period of starvation.
pub fn without(periods: &[MajorityTime], starved: &[StarvedTime]) -> Vec<MajorityTime> {
    let mut left = Vec::new();
    for one in periods {
        let next = starved.partition_point(|time| time.until_ns <= one.since_ns);
        let before = next.checked_sub(1).map_or(0, |last| starved[last].until_ns);
        let mut rest = one.after(before);
        let within = starved[next..].iter();
        for time in within.take_while(|time| time.from_ns < one.until_ns) {
            let after = rest.after(time.until_ns);
            rest.until_ns = time.from_ns;
            left.push(std::mem::replace(&mut rest, after));
        }
        left.push(rest);
    }
    left.retain(|one| one.since_ns < one.until_ns);
    left
}
