//! The times of a run in which a fault lasts and a majority is left alone: up, connected and not slowed.
//!
//! What a fault does to its nodes is known by its kind, and which links it cuts by its facts. While an
//! operator's step is under way, or the cluster can't serve by design, no majority is looked for.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use elle_rs::history::{Event, FaultEvent, FaultStep, Kind, Phase};
use keyquake_record::{Facts, FaultFacts, Leadership, StarvedTime};
use keyquake_rollout::Outcome;

use crate::expectations::{Expectations, FaultEffect, MemberChange};
use crate::outages::NodeOutages;

/// A time in which the same members must serve though a fault lasts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct MajorityTime {
    pub since_ns: u64,
    pub until_ns: u64,
    /// The members that make up a majority and reach each other, and when each had to be ready to serve at
    /// the earliest: when a fault last hit the leader, the majority or the member itself.
    pub members: BTreeMap<u16, u64>,
}

impl MajorityTime {
    /// When a fault last hit the leader or the majority.
    pub fn hit_ns(&self) -> u64 {
        self.members.values().copied().min().unwrap_or_default()
    }

    /// The part of it behind a moment at which nothing was ready.
    fn behind(&self, time_ns: u64) -> MajorityTime {
        let members = self.members.iter();
        MajorityTime {
            since_ns: self.since_ns.max(time_ns),
            until_ns: self.until_ns,
            members: members
                .map(|(node, ready)| (*node, time_ns.max(*ready)))
                .collect(),
        }
    }
}

/// What disturbs the cluster at a moment.
enum Disturbance {
    /// The nodes are gone for the others.
    Away(Vec<u16>),
    /// The nodes go on badly, and may still lead.
    Hampered(Vec<u16>),
    /// These links carry nothing, from one node to the other.
    Cut(Vec<(u16, u16)>),
    /// It may hit any node.
    Anywhere,
}

/// Finds these times, event by event.
#[derive(Default)]
pub(crate) struct Majorities {
    found: Vec<MajorityTime>,
    /// `None` where the members are not known.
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
    /// Nodes that ended by themselves, and have not served since.
    ended: BTreeSet<u16>,
    /// Nodes that a step has halted, or that were refused at their start.
    halted: BTreeSet<u16>,
    outages: NodeOutages,
    /// The members that must serve by the last event, as in [`MajorityTime::members`].
    now: BTreeMap<u16, u64>,
}

impl Majorities {
    pub fn new(expectations: &Expectations) -> Majorities {
        Majorities {
            members: expectations.members.map(|members| (0..members).collect()),
            facts: expectations.facts.clone(),
            effects: expectations.fault_effects.iter().copied().collect(),
            changes: expectations.member_changes.clone(),
            leaders: expectations.leaders.iter().copied().collect(),
            bound_ns: expectations.recovery_bound_ns,
            outages: NodeOutages::new(expectations.max_backoff_ns),
            ..Majorities::default()
        }
    }

    pub fn event(&mut self, event: &Event) {
        if self.members.is_none() {
            return;
        }
        let now_ns = event.time_ns();
        while let Some(next) = self.leaders.pop_front_if(|next| next.since_ns <= now_ns) {
            self.leader = Some(next.node);
            self.look(next.since_ns);
        }
        match event {
            Event::Op(op) => {
                let serves = op.kind == Kind::Ok && !self.ended.is_empty();
                if !serves || !op.node.is_some_and(|node| self.ended.remove(&node)) {
                    return;
                }
            }
            Event::Exit(exit) => {
                self.ended.insert(exit.node);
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
        self.look(now_ns);
    }

    /// The times that were found. Times in which the machine was `starved` are none, and behind them the members have
    /// to get ready again.
    pub fn without(&self, starved: &[StarvedTime]) -> Vec<MajorityTime> {
        let mut left = Vec::new();
        for one in &self.found {
            let next = starved.partition_point(|time| time.until_ns <= one.since_ns);
            let before = next.checked_sub(1).map_or(0, |last| starved[last].until_ns);
            let mut rest = one.behind(before);
            let within = starved[next..].iter();
            for time in within.take_while(|time| time.from_ns < one.until_ns) {
                let behind = rest.behind(time.until_ns);
                rest.until_ns = time.from_ns;
                left.push(std::mem::replace(&mut rest, behind));
            }
            left.push(rest);
        }
        left.retain(|one| one.since_ns < one.until_ns);
        left
    }

    fn fault(&mut self, fault: &FaultEvent) {
        match fault.step {
            FaultStep::Armed => self.outages.begin(&fault.nodes, fault.time_ns),
            _ => self.outages.go_on(&fault.nodes, fault.time_ns),
        }
        if fault.step == FaultStep::Healed {
            self.active.remove(&fault.fault);
            return;
        }
        let FaultFacts { kind, cuts, .. } = self.facts.of_fault(fault);
        let disturbance = match self.effects.get(&*kind) {
            Some(FaultEffect::TakesAway) => Disturbance::Away(fault.nodes.clone()),
            Some(FaultEffect::Hampers) => Disturbance::Hampered(fault.nodes.clone()),
            Some(FaultEffect::CutsLinks)
                if fault.step == FaultStep::Effective && !cuts.is_empty() =>
            {
                Disturbance::Cut(cuts)
            }
            _ => Disturbance::Anywhere,
        };
        self.active.insert(fault.fault, disturbance);
    }

    /// Takes note of the outcome of a step that changes the members.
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

    /// Finds the members that must serve from this moment on.
    fn look(&mut self, now_ns: u64) {
        let majority = self.majority();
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
        let members: BTreeMap<u16, u64> = members.collect();
        let before = std::mem::replace(&mut self.now, members);
        let is_under_fault = !self.active.is_empty();
        if let Some(last) = self
            .found
            .last_mut()
            .filter(|last| last.until_ns == u64::MAX)
        {
            if before == self.now && is_under_fault {
                return;
            }
            last.until_ns = now_ns;
        }
        if is_under_fault && !self.now.is_empty() {
            self.found.push(MajorityTime {
                since_ns: now_ns,
                until_ns: u64::MAX,
                members: self.now.clone(),
            });
        }
    }

    /// The members that make up a majority and reach each other; none if there is no such majority, or if it can't be
    /// told.
    fn majority(&self) -> BTreeSet<u16> {
        let is_anywhere = |one: &Disturbance| matches!(one, Disturbance::Anywhere);
        let Some(all) = self.members.as_ref().filter(|_| !self.is_out_by_design) else {
            return BTreeSet::new();
        };
        if self.is_over || self.active.values().any(is_anywhere) {
            return BTreeSet::new();
        }
        let (mut up, mut cut, mut is_hampered) =
            (&(all - &self.ended) - &self.halted, Vec::new(), false);
        for one in self.active.values() {
            match one {
                Disturbance::Away(nodes) => up.retain(|node| !nodes.contains(node)),
                Disturbance::Hampered(nodes) => {
                    up.retain(|node| !nodes.contains(node));
                    is_hampered = true;
                }
                Disturbance::Cut(links) => cut.extend(links),
                Disturbance::Anywhere => {}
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
        // A hampered node may go on to lead, and where links are cut in part only some nodes reach the leader: then
        // it has to be known.
        let leader = self.leader.filter(|leader| up.contains(leader));
        let by_leader = leader.map(reached_by).filter(is_majority);
        let mut groups = up.iter().map(|node| reached_by(*node)).filter(is_majority);
        let is_whole = |group: &BTreeSet<u16>| group.iter().all(|node| reached_by(*node) == *group);
        let whole = groups.find(is_whole).filter(|_| !is_hampered);
        whole.or(by_leader).unwrap_or_default()
    }
}
