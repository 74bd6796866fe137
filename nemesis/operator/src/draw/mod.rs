//! Drawing a schedule with an operator: steps from a walk through the model of the rollout, and faults between steps, over
//! several steps, or while a call is in flight.
//!
//! The model assumes the first outcome of each step, so that the next one fits; the run judges the real outcomes. Times
//! leave room for steps on a machine of two cores; a step that takes longer delays the next ones.

mod calls;
mod entry;
mod fault_over_steps;
mod forecast;
mod last_call;
mod least_tried;
mod named_faults;
mod rolls;
mod sequences;
mod step_kind;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use keyquake_nemesis::draw::{CALM, HOLD, last_heal, possible, target};
use keyquake_nemesis::{Dice, FaultKind, PlannedFault};
use keyquake_rollout::{Call, MemberChange, Model, Release, Send, Setup, Step, Tamper};

use forecast::{after, after_down, all_up, all_would_serve, forecast};
use sequences::Sequence;
use step_kind::{DURING_FAULT, Kind, WEIGHTS, kind};

/// Time of the first step.
const FIRST_AT: (u64, u64) = (1_200, 1_800);
/// Time between the end of a step and the next one.
const GAP: (u64, u64) = (100, 600);
/// Number of steps between two faults; further steps are taken while a fault is in force.
const STEPS: (u64, u64) = (0, 2);
/// Time that steps take, with some reserve.
const CALL: u64 = 900;
const START: u64 = 1_300;
const TRANSFER: u64 = 900;
const SAVE: u64 = 1_500;
const MEMBER: u64 = 1_800;
const REPLACE: u64 = 3_000;
/// With snapshots at most this many entries apart, logs are soon cut behind a node that is away.
const SHORT_LOG: u64 = 500;
/// Time until the next try when no step is possible.
const LOOK_AGAIN: u64 = 500;

/// The cluster that a schedule begins with.
#[derive(Clone, Debug)]
pub struct InitialCluster {
    /// Its members, all voters, by position.
    pub setups: Vec<Setup>,
    /// Number of nodes that can be added.
    pub spares: u16,
    /// Whether the first spare shares the 16 bits of its id with a member.
    pub collides: bool,
    /// The calls that the cluster has accepted before.
    pub calls: Vec<Call>,
    /// The releases that nodes can be rolled to.
    pub releases: Vec<Release>,
    /// The first release that a member can be replaced on: earlier ones have no flag to join a cluster.
    pub replaces_since: Release,
    /// Whether a release refuses to start on a disk that is past a cutover which it does not know, so that the disk stays as
    /// it is.
    pub refuses_downgrades: bool,
    /// After how many entries a node takes a snapshot, if that was chosen.
    pub snapshot_every: Option<u64>,
    /// Calls that are not made.
    pub without: Vec<Call>,
    /// How often each of the [`expected_outcomes`](crate::expected_outcomes) was tried. Half of the steps are those tried
    /// least; if the map is empty, all are random.
    pub tried: BTreeMap<String, u32>,
}

impl InitialCluster {
    /// The cluster as the model knows it.
    pub(crate) fn model(&self) -> Model {
        let mut model = Model::new(&self.setups, self.spares);
        for call in &self.calls {
            model.assume(&Step::call(*call, 0));
        }
        model
    }
}

/// Draws the schedule of a run that lasts `duration`: an operator's steps, and faults. `named` has the kinds of fault
/// behind each name that was asked for; one kind of each is in the schedule, if there is time. No step destroys a cluster,
/// and by the rules of the rollout a majority is up at every moment.
pub fn draw(
    seed: u64,
    duration: Duration,
    named: &[impl AsRef<[&'static FaultKind]>],
    beginning: &InitialCluster,
) -> Vec<PlannedFault> {
    let born = beginning.setups.len() as u16;
    let named = named.iter().map(|kinds| possible(born, kinds.as_ref()));
    let named: Vec<_> = named.collect();
    let mut dice = Dice::new(*b"keyquake operator________ plan 1", seed);
    let end = last_heal(duration);
    let drawing = ScheduleBuilder {
        at: dice.between(FIRST_AT),
        aim_from: dice.below(end / 4 + 1),
        dice,
        model: beginning.model(),
        born,
        beginning,
        aim: Some(Sequence::of(seed)),
        joined: BTreeSet::new(),
        tampered: BTreeSet::new(),
        kinds: possible(born, &named.concat()),
        named,
        round: Vec::new(),
        end,
        schedule: Vec::new(),
        tried: beginning.tried.clone(),
    };
    drawing.drawn()
}

/// A call to the leader, as the model has it.
fn leader_call(call: Call, send: Send, at: u16, unreachable: &[u16]) -> Step {
    let mut step = Step::call(call, at);
    if let Step::Call {
        send: how,
        disturbed,
        unreachable: away,
        ..
    } = &mut step
    {
        (*how, *disturbed) = (send, !unreachable.is_empty());
        *away = unreachable.to_vec();
    }
    step
}

/// A schedule that is being drawn.
#[derive(Clone)]
struct ScheduleBuilder<'a> {
    dice: Dice,
    model: Model,
    /// How many nodes were members from the beginning.
    born: u16,
    beginning: &'a InitialCluster,
    /// The sequence of steps that is yet to be taken, and its earliest time.
    aim: Option<Sequence>,
    aim_from: u64,
    /// Spares that were added.
    joined: BTreeSet<u16>,
    /// Members with files that were changed.
    tampered: BTreeSet<u16>,
    /// The faults by the names that were asked for, all of them in one list, and those left in this round.
    named: Vec<Vec<&'static FaultKind>>,
    kinds: Vec<&'static FaultKind>,
    round: Vec<&'static FaultKind>,
    /// The current time and the end of the schedule, in milliseconds.
    at: u64,
    end: u64,
    schedule: Vec<PlannedFault>,
    /// How often each outcome was tried, this schedule included.
    tried: BTreeMap<String, u32>,
}

impl ScheduleBuilder<'_> {
    fn drawn(mut self) -> Vec<PlannedFault> {
        let end = self.end;
        let has_last_call = self.dice.once_in(2);
        if has_last_call {
            self.end = end.saturating_sub(TRANSFER + CALL + 2 * GAP.1);
        }
        let mut steps = self.steps();
        // At the end there must be time to start the nodes that are down.
        while self.at + START + repair_time(&self.model) <= self.end {
            if self.at >= self.aim_from && self.sequence() {
                continue;
            }
            let faulted = (steps == 0 || self.is_late()) && self.fault();
            if steps == 0 && (faulted || all_up(&self.model)) {
                steps = self.steps();
            }
            if faulted {
                continue;
            }
            steps = steps.saturating_sub(1);
            if !self.step(&[]) {
                self.at += LOOK_AGAIN;
            }
        }
        while self.at + START <= self.end && !all_up(&self.model) && self.repair() {}
        self.end = end;
        if has_last_call {
            self.last_call();
        }
        self.schedule
    }

    fn steps(&mut self) -> u64 {
        STEPS.0 + self.dice.below(STEPS.1 - STEPS.0 + 1)
    }

    /// Adds a fault; false if none is possible now.
    fn fault(&mut self) -> bool {
        // A second node down could be one too many.
        if self.kinds.is_empty() || !all_up(&self.model) || self.at + HOLD.0 > self.end {
            return false;
        }
        let Some(kind) = self.next_fault() else {
            return false;
        };
        if kind.isolates.is_some() && !self.dice.once_in(4) && self.fault_over_steps(kind) {
            return true;
        }
        if kind.may_end_nodes() && !all_would_serve(&self.model) {
            return false;
        }
        let hold = self.dice.between(HOLD).min(self.end - self.at);
        let target = target(&mut self.dice, kind, self.born);
        let fault = PlannedFault::drawn(&mut self.dice, self.at, hold, kind, target);
        self.schedule.push(fault);
        self.at += hold + self.dice.between(CALM);
        true
    }

    /// Adds a step; false if none is possible. While nodes are `away`, only some kinds are.
    fn step(&mut self, away: &[u16]) -> bool {
        let all = WEIGHTS.map(|(kind, _)| kind);
        self.step_of(if away.is_empty() { &all } else { &DURING_FAULT }, away)
    }

    /// Adds a step of these kinds.
    fn step_of(&mut self, allowed: &[Kind], away: &[u16]) -> bool {
        let (mut steps, mut kinds) = (Vec::new(), BTreeSet::new());
        for step in self.candidates(away) {
            let Some(end) = forecast(&self.model, &step) else {
                continue;
            };
            let kind = kind(&self.model, &step, end, self.born);
            if let Some(kind) = kind.filter(|kind| allowed.contains(kind)) {
                kinds.insert(kind);
                steps.push((kind, step));
            }
        }
        if self.take_least_tried(&steps, away) {
            return true;
        }
        if away.is_empty() && all_up(&self.model) {
            let whole = [Kind::RollAll, Kind::RollBack].into_iter();
            kinds.extend(whole.filter(|kind| allowed.contains(kind)));
        }
        // The kind is drawn before the step, as there are many more ways to start a node than to make keys.
        while !kinds.is_empty() {
            let weights = WEIGHTS.map(|(kind, weight)| match kinds.contains(&kind) {
                true => weight * self.urgency(kind),
                false => 0,
            });
            let Some((kind, _)) = self.dice.weighted(&weights).map(|at| WEIGHTS[at]) else {
                return false;
            };
            kinds.remove(&kind);
            let rolled = match kind {
                Kind::RollAll => Some(self.roll_all()),
                Kind::RollBack => Some(self.roll_back()),
                _ => None,
            };
            match rolled {
                Some(true) => return true,
                Some(false) => continue,
                None => {}
            }
            let of_kind = steps.iter().filter(|(of, _)| *of == kind);
            let mut of_kind: Vec<Step> = of_kind.map(|(_, step)| step.clone()).collect();
            if self.dice.once_in(2) && of_kind.iter().any(is_plain) {
                of_kind.retain(is_plain);
            }
            while let Some(step) = self.dice.one_of(&mut of_kind) {
                if self.take(kind, &step, away) {
                    return true;
                }
            }
        }
        false
    }

    /// A factor for the weight of a kind: without keys there is little to test, so steps that lead to keys come first.
    fn urgency(&self, kind: Kind) -> u64 {
        match kind {
            Kind::RollAll | Kind::Flags if !self.model.is_bootstrapped() => 4,
            _ => 1,
        }
    }

    fn candidates(&self, away: &[u16]) -> Vec<Step> {
        let mut steps = self.model.candidates();
        let known = |setup: &Setup| self.beginning.releases.contains(&setup.release);
        let voters = self.model.voters().len();
        // After a bootstrap with a lost answer, the same request is sent again first, as other steps depend on whether
        // there are keys.
        let is_open = self.model.may_be_bootstrapped() && !self.model.is_bootstrapped();
        steps.retain_mut(|step| match step {
            Step::Start { node, .. } if is_open && self.model.is_up(*node) => false,
            Step::Start {
                node,
                setup,
                tampers,
                ..
            } => known(setup) && !away.contains(node) && self.may_tamper(*node, tampers),
            Step::Call { call, send, at, .. } if is_open => {
                let again = (*call, *send) == (Call::Bootstrap, Send::Late);
                *step = leader_call(*call, *send, *at, away);
                again
            }
            _ if is_open => false,
            Step::Member {
                change,
                node,
                setup,
                ..
            } if self.comes_back(*change, *node)
                && (*change == MemberChange::AddVoter
                    || setup.release < self.beginning.replaces_since) =>
            {
                false
            }
            Step::Member {
                setup,
                node,
                collides,
                ..
            } => {
                *collides = self.beginning.collides && *node == self.born;
                known(setup)
            }
            Step::Transfer { .. } => voters > 1 && all_up(&self.model),
            Step::Call { call, .. } if self.beginning.without.contains(call) => false,
            Step::Call { call, send, at, .. } => {
                let others = self.call_targets(away);
                *at = others.first().copied().unwrap_or(*at);
                *step = leader_call(*call, *send, *at, away);
                true
            }
            _ => true,
        });
        steps
    }

    /// Whether a node joins that was a member before. Such a node gets an empty disk, and its vote once it has caught up.
    fn comes_back(&self, change: MemberChange, node: u16) -> bool {
        change.adds() && (node < self.born || self.joined.contains(&node))
    }

    /// Whether a member's files may be tampered with: to judge the disks, one member needs the files that the store wrote.
    fn may_tamper(&self, node: u16, tampers: &[Tamper]) -> bool {
        let changes = tampers.iter().any(|tamper| *tamper != Tamper::Undone);
        let mut others = (0..self.born).filter(|other| *other != node);
        !changes || others.any(|other| !self.tampered.contains(&other))
    }

    /// Puts a step into the plan; false if a closer look finds that it does not fit.
    fn take(&mut self, kind: Kind, step: &Step, away: &[u16]) -> bool {
        if matches!(step, Step::Call { .. }) {
            return self.take_call(kind, step, away);
        }
        let room = duration_of(step);
        // The model counts a node that is cut off or paused as up; the other nodes can't reach it.
        let mut there = self.model.clone();
        for node in away {
            there = after_down(&there, *node);
        }
        if self.at + room > self.end || !there.may_be_drawn(step) {
            return false;
        }
        let entry = entry::step(self.at, &self.model, step);
        let (Some(entry), Some(next)) = (entry, after(&self.model, step)) else {
            return false;
        };
        if self.at + room + repair_time(&next) > self.end {
            return false;
        }
        if let Step::Start { node, tampers, .. } = step
            && !tampers.is_empty()
        {
            self.tampered.insert(*node);
        }
        if let Step::Member { change, node, .. } = step
            && self.comes_back(*change, *node)
        {
            self.tampered.insert(*node);
        }
        if let Step::Member { node, .. } = step
            && next.members().contains(node)
        {
            self.joined.insert(*node);
        }
        self.put(entry, room);
        self.model = next;
        true
    }

    /// Starts a node that is down so that it serves.
    fn repair(&mut self) -> bool {
        let steps = self.candidates(&[]).into_iter();
        let of_kind = steps.filter(|step| {
            let end = forecast(&self.model, step);
            let kind = end.and_then(|end| kind(&self.model, step, end, self.born));
            kind == Some(Kind::Repair)
        });
        let mut of_kind: Vec<_> = of_kind.collect();
        while let Some(step) = self.dice.one_of(&mut of_kind) {
            if self.take(Kind::Repair, &step, &[]) {
                return true;
            }
        }
        false
    }

    fn put(&mut self, entry: PlannedFault, room: u64) {
        self.schedule.push(entry);
        self.at += room + self.dice.between(GAP);
    }
}

/// The time that it takes to start all nodes that are down.
fn repair_time(model: &Model) -> u64 {
    let members = model.members().into_iter();
    let down = members.filter(|node| !model.is_up(*node)).count();
    down as u64 * (START + GAP.1)
}

/// Whether a call is sent once and correctly. Only such a call can be hit in flight, so it must not be too rare.
fn is_plain(step: &Step) -> bool {
    matches!(
        step,
        Step::Call {
            send: Send::Once,
            ..
        }
    )
}

fn duration_of(step: &Step) -> u64 {
    match step {
        Step::Start { .. } => START,
        Step::Save { .. } => SAVE,
        Step::Call { .. } | Step::Copy { .. } | Step::Down { .. } => CALL,
        Step::Transfer { .. } => TRANSFER,
        Step::Member {
            change: MemberChange::Replace,
            ..
        } => REPLACE,
        Step::Member { .. } => MEMBER,
    }
}
