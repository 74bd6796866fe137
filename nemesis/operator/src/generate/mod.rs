//! Generates a schedule with operator steps. The steps come from a random walk through the rollout model. Faults are
//! injected between steps, across several steps, or while a call is in flight.
//!
//! The model may allow several outcomes of a step. The generator assumes the first, which is the normal one, and
//! chooses the next step accordingly. The actual outcomes are checked at run time. The timing leaves enough slack for a
//! two-core host, and a step that overruns delays the following steps.
//!
//! Trials differ from single runs in these ways:
//!
//! - Half of their steps aim at the outcomes that the campaign has tested least often.
//! - Without keys, they first send the calls that must be rejected: to a leader that is missing a setting, before the
//!   bootstrap, and while a member is down or cannot encrypt. Once all of these have been tried, a third of them do.
//! - They take snapshots more often.
//! - If they are long enough, they finish with up to ten risky requests instead of one.
//!
//! Generated steps always have a predictable outcome and preserve a majority. They therefore exclude:
//!
//! - `until = "snapshot"`, and triggers that can be missed;
//! - `data-…` and `sidecar-epoch-near` tampering, and `sidecar-cutover` unless there was ample time for a snapshot;
//! - overlapping faults other than `kill`, `pause`, `restart` and `partition-one` on a named node;
//! - restarts with more than one allowed outcome, and `enable-storage-envelope` before any keys exist;
//! - two members with the same 16-bit node ID.

mod calls;
mod cutover;
mod entry;
mod fault_over_steps;
mod filter;
mod guards;
mod incomplete_flags;
mod last_calls;
mod least_tried;
mod lifecycle;
mod named_faults;
mod predict;
mod premature_calls;
mod rolls;
mod sequences;
mod step_kind;
mod sweep;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use keyquake_nemesis::generate::{FAULT_GAP, HOLD, last_heal, possible, target};
use keyquake_nemesis::{FaultKind, PlannedFault, SeededRng};
use keyquake_rollout::{Call, MemberChange, Model, Release, Send, Setup, Step, Tamper};

pub use filter::ScheduleFilter;
pub use lifecycle::generate_lifecycle;
use predict::{after, after_down, all_up, all_would_serve, predict};
use sequences::Sequence;
use step_kind::{DURING_FAULT, Kind, WEIGHTS, kind};
use sweep::{SPEEDUP, Sweep};

/// The range of start times of the first step. All times in this module are in milliseconds.
const FIRST_AT: (u64, u64) = (1_200, 1_800);
/// The range of delays between the end of one step and the start of the next.
const GAP: (u64, u64) = (100, 600);
/// The number of steps between two faults, not counting the steps during a fault.
const STEPS: (u64, u64) = (0, 2);
/// The time reserved for each kind of step, including a margin.
const CALL: u64 = 900;
const START: u64 = 1_300;
const TRANSFER: u64 = 900;
const SAVE: u64 = 1_500;
const MEMBER: u64 = 1_800;
const REPLACE: u64 = 3_000;
/// If the snapshot interval is at most this many entries, compaction soon discards entries that a stopped or isolated
/// node still needs.
const SHORT_LOG: u64 = 500;
/// The delay before the next attempt when no step is possible.
const POLL_INTERVAL: u64 = 500;

/// The state of the cluster at the start of a schedule.
#[derive(Clone, Debug)]
pub struct InitialCluster {
    /// The release and encryption flags of each member, by node index. All members are voters.
    pub setups: Vec<Setup>,
    /// The number of spare nodes that can be added.
    pub spares: u16,
    /// Whether the first spare node has the same 16-bit node ID as a member.
    pub collides: bool,
    /// The calls that the cluster has already accepted.
    pub calls: Vec<Call>,
    /// The releases that nodes can be upgraded or downgraded to.
    pub releases: Vec<Release>,
    /// The first release on which a member can be replaced. Earlier releases have no flag for joining a cluster.
    pub replaces_since: Release,
    /// Whether a release refuses to start, leaving the disk unchanged, if the disk uses an encryption phase that the
    /// release does not support.
    pub refuses_downgrades: bool,
    /// The number of entries between snapshots, if the plan sets it.
    pub snapshot_every: Option<u64>,
    /// The time, in milliseconds, within which every node can be expected to take a snapshot. If this is `None`, steps
    /// that need a snapshot are not generated.
    pub snapshot_within: Option<u64>,
    /// The calls to omit from the schedule.
    pub without: Vec<Call>,
    /// How often each of the [`expected_outcomes`](crate::expected_outcomes) has been tried. Half of the steps are
    /// chosen to reach rarely tried outcomes. If the map is empty, all steps are random.
    pub tried: BTreeMap<String, u32>,
    /// Whether the schedule concentrates on startup guards.
    pub tests_guards: bool,
    /// Rules out steps and faults, except for the final restarts of the nodes that are down.
    pub filter: Option<ScheduleFilter>,
}

impl InitialCluster {
    /// Returns the rollout model of this cluster.
    pub(crate) fn model(&self) -> Model {
        let mut model = Model::new(&self.setups, self.spares);
        for call in &self.calls {
            model.assume(&Step::call(*call, 0));
        }
        model
    }
}

/// Generates a schedule of operator steps and faults for a run that lasts `duration`.
///
/// `named` has one item for each fault name that the user requested, and lists the kinds that the name selects
/// (`partition` selects several). If time allows, the schedule includes one kind for each name. No step permanently
/// breaks the cluster, and the rollout rules always expect a majority of the nodes to be up.
pub fn generate(
    seed: u64,
    duration: Duration,
    named: &[impl AsRef<[&'static FaultKind]>],
    beginning: &InitialCluster,
) -> Vec<PlannedFault> {
    let born = beginning.setups.len() as u16;
    let named: Vec<_> = named
        .iter()
        .map(|kinds| possible(born, kinds.as_ref()))
        .collect();
    let mut rng = SeededRng::new(*b"keyquake operator________ plan 1", seed);
    let end = last_heal(duration);
    let drawing = ScheduleBuilder {
        at: rng.between(FIRST_AT),
        aim_from: rng.below(end / 4 + 1),
        rng,
        model: beginning.model(),
        born,
        beginning,
        aim: Some(Sequence::of(seed)),
        cutover_at: None,
        joined: BTreeSet::new(),
        tampered: BTreeSet::new(),
        kinds: possible(born, &named.concat()),
        named,
        round: Vec::new(),
        end,
        schedule: Vec::new(),
        tried: beginning.tried.clone(),
        sweep: None,
    };
    drawing.into_schedule()
}

/// Returns the model step for a call to the leader.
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

/// A schedule under construction.
#[derive(Clone)]
struct ScheduleBuilder<'a> {
    rng: SeededRng,
    model: Model,
    /// The number of initial members.
    born: u16,
    beginning: &'a InitialCluster,
    /// The predefined step sequence, if it has not been added yet, and the earliest time at which it may start.
    aim: Option<Sequence>,
    aim_from: u64,
    /// The time by which Raft log encryption was enabled.
    cutover_at: Option<u64>,
    /// The spare nodes that have been added to the cluster.
    joined: BTreeSet<u16>,
    /// Members whose files were modified.
    tampered: BTreeSet<u16>,
    /// The fault kinds to choose from. `named` groups them by the fault name that the user requested, and `kinds` lists
    /// them all. `round` is a shuffled copy of `kinds` from which faults are taken, and is refilled when it is empty.
    named: Vec<Vec<&'static FaultKind>>,
    kinds: Vec<&'static FaultKind>,
    round: Vec<&'static FaultKind>,
    /// The current time and the end of the schedule, in milliseconds.
    at: u64,
    end: u64,
    schedule: Vec<PlannedFault>,
    /// How often each outcome has been tried, including in this schedule.
    tried: BTreeMap<String, u32>,
    sweep: Option<Sweep>,
}

impl ScheduleBuilder<'_> {
    fn into_schedule(mut self) -> Vec<PlannedFault> {
        if self.beginning.tests_guards && self.model.is_bootstrapped() {
            self.test_guards();
        }
        if self.is_trial() && !self.model.may_be_bootstrapped() {
            self.sweep(Self::bootstrap_with_incomplete_flags);
            self.premature_calls();
        }
        let end = self.end;
        let has_last_calls = self.rng.once_in(2) || self.beginning.tests_guards;
        if has_last_calls {
            self.end = end.saturating_sub(self.time_for_last_calls());
        }
        let mut steps = self.steps();
        // Reserve time at the end to restart the nodes that are down.
        while self.at + START + repair_time(&self.model) <= self.end {
            self.if_allowed(|builder| builder.advance(&mut steps));
        }
        while self.at + START <= self.end && !all_up(&self.model) && self.repair() {}
        self.end = end;
        if has_last_calls {
            self.if_allowed(Self::last_calls);
        }
        self.schedule
    }

    /// Adds a sequence, a fault or a step. `steps` is the number of steps that remain before the next fault.
    fn advance(&mut self, steps: &mut u64) {
        self.note_cutover();
        if self.at >= self.aim_from && self.sequence() {
            return;
        }
        let faulted = (*steps == 0 || self.is_late()) && self.fault();
        if *steps == 0 && (faulted || all_up(&self.model)) {
            *steps = self.steps();
        }
        if faulted {
            return;
        }
        *steps = steps.saturating_sub(1);
        if !self.step(&[]) {
            self.at += POLL_INTERVAL;
        }
    }

    fn steps(&mut self) -> u64 {
        STEPS.0 + self.rng.below(STEPS.1 - STEPS.0 + 1)
    }

    /// Adds a fault. Returns false if no fault is possible now.
    fn fault(&mut self) -> bool {
        // If a node is already down, taking down another could cost the quorum.
        if self.kinds.is_empty() || !all_up(&self.model) || self.at + HOLD.0 > self.end {
            return false;
        }
        let Some(kind) = self.next_fault() else {
            return false;
        };
        let may_span_steps = kind.isolates.is_some() && !self.beginning.tests_guards;
        if may_span_steps && self.usually() && self.fault_over_steps(kind) {
            return true;
        }
        if kind.may_terminate_nodes() && !all_would_serve(&self.model) {
            return false;
        }
        let hold = self.rng.between(HOLD).min(self.end - self.at);
        let target = target(&mut self.rng, kind, self.born);
        let fault = PlannedFault::generated(&mut self.rng, self.at, hold, kind, target);
        self.schedule.push(fault);
        self.at += hold + self.rng.between(FAULT_GAP);
        true
    }

    /// Adds a step. Returns false if no step is possible. While nodes are `away` (down or isolated), only some kinds
    /// of step are allowed.
    fn step(&mut self, away: &[u16]) -> bool {
        let all = WEIGHTS.map(|(kind, _)| kind);
        self.step_of(if away.is_empty() { &all } else { &DURING_FAULT }, away)
    }

    /// Adds a step of one of the `allowed` kinds.
    fn step_of(&mut self, allowed: &[Kind], away: &[u16]) -> bool {
        let steps = self.possible_steps(allowed, away);
        let mut kinds = BTreeSet::from_iter(steps.iter().map(|(kind, _)| *kind));
        if self.is_trial() && self.rng.once_in(2) && self.take_least_tried(&steps, away) {
            return true;
        }
        if away.is_empty() && all_up(&self.model) {
            let cluster_wide = [Kind::RollAll, Kind::RollBack].into_iter();
            kinds.extend(cluster_wide.filter(|kind| allowed.contains(kind)));
        }
        // Choose the kind first and then a step of that kind. A uniform choice among all steps would rarely create
        // keys, because most candidates are node starts.
        while !kinds.is_empty() {
            let weights = WEIGHTS.map(|(kind, weight)| {
                if kinds.contains(&kind) {
                    weight * self.urgency(kind)
                } else {
                    0
                }
            });
            let Some((kind, _)) = self.rng.weighted(&weights).map(|at| WEIGHTS[at]) else {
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
            let mut of_kind: Vec<Step> = steps
                .iter()
                .filter(|(of, _)| *of == kind)
                .map(|(_, step)| step.clone())
                .collect();
            if self.rng.once_in(2) && of_kind.iter().any(is_plain) {
                of_kind.retain(is_plain);
            }
            while let Some(step) = self.rng.one_of(&mut of_kind) {
                if self.take(kind, &step, away) {
                    return true;
                }
            }
        }
        false
    }

    /// Returns the steps of the `allowed` kinds that have a predictable result.
    fn possible_steps(&self, allowed: &[Kind], away: &[u16]) -> Vec<(Kind, Step)> {
        let with_kind = |step: Step| {
            let result = predict(&self.model, &step)?;
            let kind = kind(&self.model, &step, result, self.born)?;
            allowed.contains(&kind).then_some((kind, step))
        };
        self.candidates(away)
            .into_iter()
            .filter_map(with_kind)
            .collect()
    }

    /// Returns a multiplier for the probability of choosing this kind of step. Until the cluster has keys, there is
    /// little to test, so the upgrades and flag changes that a bootstrap requires are preferred.
    fn urgency(&self, kind: Kind) -> u64 {
        match kind {
            Kind::RollAll | Kind::Flags if !self.model.is_bootstrapped() => 4,
            _ => 1,
        }
    }

    fn candidates(&self, away: &[u16]) -> Vec<Step> {
        let mut steps = self.model.candidates();
        steps.extend(self.cutover_tampers(&steps));
        let known = |setup: &Setup| self.beginning.releases.contains(&setup.release);
        let voters = self.model.voters().len();
        // If the response to a bootstrap was lost, resend the same request first, because other steps depend on
        // whether keys exist.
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
            } if self.is_rejoin(*change, *node)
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

    /// Checks whether the change re-adds a former member. Such a node gets an empty disk, and becomes a voter once it
    /// has caught up.
    fn is_rejoin(&self, change: MemberChange, node: u16) -> bool {
        change.adds() && (node < self.born || self.joined.contains(&node))
    }

    /// Checks whether a member's files may be tampered with. The disk audit needs at least one member with untampered
    /// files.
    fn may_tamper(&self, node: u16, tampers: &[Tamper]) -> bool {
        let changes = tampers.iter().any(|tamper| *tamper != Tamper::Undone);
        let mut others = (0..self.born).filter(|other| *other != node);
        !changes || others.any(|other| !self.tampered.contains(&other))
    }

    /// Adds a step to the plan. Returns false if the step is not possible now, or if there is not enough time for it.
    fn take(&mut self, kind: Kind, step: &Step, away: &[u16]) -> bool {
        if matches!(step, Step::Call { .. }) {
            return self.take_call(kind, step, away);
        }
        let duration_ms = duration_of(step);
        // The model counts an isolated or paused node as up. Treat it as down here, because the other nodes can't
        // reach it.
        let mut there = self.model.clone();
        for node in away {
            there = after_down(&there, *node);
        }
        if self.at + duration_ms > self.end || !there.is_safe_step(step) {
            return false;
        }
        let entry = entry::step(self.at, &self.model, step);
        let (Some(entry), Some(next)) = (entry, after(&self.model, step)) else {
            return false;
        };
        if self.at + duration_ms + repair_time(&next) > self.end {
            return false;
        }
        if let Step::Start { node, tampers, .. } = step
            && !tampers.is_empty()
        {
            self.tampered.insert(*node);
        }
        if let Step::Member { change, node, .. } = step
            && self.is_rejoin(*change, *node)
        {
            self.tampered.insert(*node);
        }
        if let Step::Member { node, .. } = step
            && next.members().contains(node)
        {
            self.joined.insert(*node);
        }
        self.note_step(step);
        self.put(entry, duration_ms);
        self.model = next;
        true
    }

    /// Adds a step that restarts a node that is down, with a release and flags that let it start successfully.
    fn repair(&mut self) -> bool {
        let mut repairs = self.possible_steps(&[Kind::Repair], &[]);
        while let Some((kind, step)) = self.rng.one_of(&mut repairs) {
            if self.take(kind, &step, &[]) {
                return true;
            }
        }
        false
    }

    fn put(&mut self, entry: PlannedFault, duration_ms: u64) {
        self.schedule.push(entry);
        self.at += match self.sweep {
            Some(_) => duration_ms / SPEEDUP / 100 * 100,
            None => duration_ms + self.rng.between(GAP),
        };
    }
}

/// Returns the time needed to start all nodes that are down.
fn repair_time(model: &Model) -> u64 {
    let members = model.members().into_iter();
    let down = members.filter(|node| !model.is_up(*node)).count();
    down as u64 * (START + GAP.1)
}

/// Checks whether a step is a call that is sent exactly once. Only such calls can be interrupted by a fault, so the
/// generator favors them.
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
