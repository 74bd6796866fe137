//! Calls of the administration: which node gets them, how long they may take, and what hits them.

use keyquake_nemesis::draw::CALM;
use keyquake_nemesis::{Isolation, Target};
use keyquake_rollout::{Call, Model, Release, Send, Setup, Step};

use super::forecast::{StepEnd, after, after_lost, all_up, all_would_serve, forecast, start_step};
use super::step_kind::Kind;
use super::{CALL, START, ScheduleBuilder, TRANSFER, entry};

/// How long a fault is held that hits a call in flight.
const HIT_HOLD: (u64, u64) = (800, 2_000);
/// Deadlines that may be too short, in milliseconds.
const DEADLINES: [u64; 4] = [20, 50, 100, 300];
/// The deadline of a call while a fault is in force, as the old leader may never answer.
const PATIENCE: u64 = 2_000;
/// An epoch of more than 16 bits.
pub(super) const WIDE_EPOCH: u32 = 70_000;
/// How many calls go to the leader for each that goes to a follower.
const ASIDE: u64 = 12;

impl ScheduleBuilder<'_> {
    /// The voters that can take a call.
    pub(super) fn call_targets(&self, away: &[u16]) -> Vec<u16> {
        let voters = self.model.voters().into_iter();
        let up = voters.filter(|node| self.model.is_up(*node) && !away.contains(node));
        up.collect()
    }

    /// As [`ScheduleBuilder::take`], for a call.
    pub(super) fn take_call(&mut self, kind: Kind, step: &Step, away: &[u16]) -> bool {
        let calm = away.is_empty();
        let Step::Call { call, send, .. } = *step else {
            return false;
        };
        let call_targets = self.call_targets(away);
        let to = |at: &u16| super::leader_call(call, send, *at, away);
        let ends: Vec<_> = call_targets
            .iter()
            .map(|at| forecast(&self.model, &to(at)))
            .collect();
        let may = |at: &u16| self.model.may_be_drawn(&to(at));
        if call_targets.is_empty() || !call_targets.iter().all(may) {
            return false;
        }
        // If the outcome depends on the leader, the plan chooses one.
        let one = ends.iter().any(|end| *end != ends[0]);
        if one && !(calm && all_up(&self.model)) {
            return false;
        }
        let leader = match one {
            true => self.dice.one_of(&mut call_targets.clone()),
            false => call_targets.first().copied(),
        };
        let Some(leader) = leader else { return false };
        let step = self.with_random_epoch(to(&leader));
        let Some(end) = forecast(&self.model, &step) else {
            return false;
        };
        if one && !self.transfer_to(leader) {
            return false;
        }
        let target = match one {
            true => Target::Nodes(vec![leader]),
            false => Target::Leader,
        };
        if let [away, ..] = away {
            return self.call_while_away(&step, target, end, *away);
        }
        if all_up(&self.model) && self.call_targets(&[]).len() > 1 && self.dice.once_in(ASIDE) {
            return self.call_aside(&step);
        }
        let plain = !one && send == Send::Once && end == StepEnd::Done;
        let changes = matches!(kind, Kind::Progress | Kind::Rotation);
        if plain && changes && self.dice.once_in(2) && self.hit(&step) {
            return true;
        }
        let short = plain && self.dice.once_in(6);
        self.call(&step, target, short)
    }

    /// Now and then an epoch of more than 16 bits.
    fn with_random_epoch(&mut self, mut step: Step) -> Step {
        if let Step::Call {
            call: Call::RegisterWriter,
            send: Send::Once,
            epoch,
            ..
        } = &mut step
            && self.dice.once_in(2)
        {
            *epoch = Some(WIDE_EPOCH.into());
        }
        step
    }

    /// Hands the leadership to a node.
    pub(super) fn transfer_to(&mut self, to: u16) -> bool {
        let step = Step::Transfer { to };
        let entry = entry::step(self.at, &self.model, &step);
        let Some(entry) = entry.filter(|_| self.at + TRANSFER + CALL <= self.end) else {
            return false;
        };
        if self.model.voters().len() > 1 {
            self.put(entry, TRANSFER);
        }
        true
    }

    /// A call on its own, with a deadline that may be too short, or without.
    pub(super) fn call(&mut self, step: &Step, target: Target, short: bool) -> bool {
        if self.at + CALL > self.end {
            return false;
        }
        let deadline = match short {
            true => self.dice.one_of(&mut DEADLINES.to_vec()),
            false => None,
        };
        let next = match deadline {
            Some(_) => self.lost(step),
            None => after(&self.model, step),
        };
        let Some((next, entry)) = next.zip(entry::call(self.at, step, target, deadline)) else {
            return false;
        };
        self.put(entry, CALL);
        self.model = next;
        true
    }

    /// A call to a node that does not lead.
    fn call_aside(&mut self, step: &Step) -> bool {
        let mut aside = step.clone();
        if let Step::Call { leads, .. } = &mut aside {
            *leads = false;
        }
        let refused = forecast(&self.model, &aside) == Some(StepEnd::Refused);
        refused && self.call(&aside, Target::Follower, false)
    }

    /// A call while a node is away, if its outcome is certain all the same.
    fn call_while_away(&mut self, step: &Step, target: Target, end: StepEnd, away: u16) -> bool {
        let next = match end {
            StepEnd::Done => self.lost(step),
            StepEnd::Refused => after(&self.model, step),
        };
        let comes_back = |model: &Model| {
            let setup = model.setup(away).unwrap_or(Setup::bare(Release::R5D));
            model.is_up(away) || forecast(model, &start_step(model, away, setup)).is_some()
        };
        let next = next.filter(comes_back);
        let entry = entry::call(self.at, step, target, Some(PATIENCE));
        let Some((next, entry)) = next.zip(entry) else {
            return false;
        };
        self.put(entry, CALL);
        self.model = next;
        true
    }

    /// A call that is hit in flight: the leader is killed, paused or cut off before it can have
    /// answered.
    fn hit(&mut self, step: &Step) -> bool {
        let Step::Call { call, .. } = *step else {
            return false;
        };
        let kinds = self.kinds.iter().copied();
        let sudden = kinds.filter(|kind| kind.isolates == Some(Isolation::Sudden));
        let mut kinds: Vec<_> = sudden.collect();
        let enough = self.model.voters().len() > 2 && all_up(&self.model);
        let hold = self.dice.between(HIT_HOLD);
        let fits = self.at + hold + START <= self.end;
        let ready = enough && fits && all_would_serve(&self.model);
        let Some(kind) = self.dice.one_of(&mut kinds).filter(|_| ready) else {
            return false;
        };
        let mut disturbed = step.clone();
        if let Step::Call { disturbed, .. } = &mut disturbed {
            *disturbed = true;
        }
        let next = self.lost(&disturbed);
        let entry = entry::call(self.at, step, Target::Leader, None);
        let Some((next, entry)) = next.zip(entry) else {
            return false;
        };
        let hits = entry::fault_during(call, hold, kind);
        self.schedule.extend([entry, hits]);
        self.at += hold + self.dice.between(CALM);
        self.model = next;
        true
    }

    /// The model once an answer may be lost. For a rotation both courses allow the same steps, so it counts as done.
    fn lost(&self, step: &Step) -> Option<Model> {
        let lost = after_lost(&self.model, step)?;
        match step {
            Step::Call {
                call: Call::RotateStorage | Call::RotateRaft,
                ..
            } => after(&self.model, step),
            _ => Some(lost),
        }
    }
}
