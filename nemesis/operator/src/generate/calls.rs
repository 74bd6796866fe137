//! Generates admin calls: the node that receives a call, its deadline, and the faults that interrupt it.

use keyquake_nemesis::generate::FAULT_GAP;
use keyquake_nemesis::{Isolation, Target};
use keyquake_rollout::{Call, Model, Release, Send, Setup, Step};

use super::predict::{
    PredictedResult, after, after_lost, all_up, all_would_serve, predict, start_step,
};
use super::step_kind::Kind;
use super::{CALL, START, ScheduleBuilder, TRANSFER, entry};

/// The range of durations, in milliseconds, of a fault that is injected while a call is in flight.
const HIT_HOLD: (u64, u64) = (800, 2_000);
/// Deadlines, in milliseconds, that may expire before the response arrives.
const DEADLINES: [u64; 4] = [20, 50, 100, 300];
/// The deadline, in milliseconds, of a call that is sent during a fault. The call needs one because it may go to a
/// leader that is down or isolated, and never get a response.
const DEADLINE_DURING_FAULT: u64 = 2_000;
/// An epoch that does not fit in 16 bits.
pub(super) const WIDE_EPOCH: u32 = 70_000;
/// One in this many calls is sent to a follower instead of the leader.
const FOLLOWER_CALL_ODDS: u64 = 12;

impl ScheduleBuilder<'_> {
    /// Returns the voters that can receive a call.
    pub(super) fn call_targets(&self, away: &[u16]) -> Vec<u16> {
        let voters = self.model.voters().into_iter();
        let up = voters.filter(|node| self.model.is_up(*node) && !away.contains(node));
        up.collect()
    }

    /// Adds an admin call to the plan, and returns false if the call is not possible now. This is the counterpart of
    /// [`ScheduleBuilder::take`] for calls.
    pub(super) fn take_call(&mut self, kind: Kind, step: &Step, away: &[u16]) -> bool {
        let is_fault_free = away.is_empty();
        let Step::Call { call, send, .. } = *step else {
            return false;
        };
        let call_targets = self.call_targets(away);
        let to = |at: &u16| super::leader_call(call, send, *at, away);
        let ends: Vec<_> = call_targets
            .iter()
            .map(|at| predict(&self.model, &to(at)))
            .collect();
        let may = |at: &u16| self.model.is_safe_step(&to(at));
        if call_targets.is_empty() || !call_targets.iter().all(may) {
            return false;
        }
        // If the outcome depends on which node is the leader, the plan first transfers leadership to a known node.
        let one = ends.iter().any(|end| *end != ends[0]);
        if one && !(is_fault_free && all_up(&self.model)) {
            return false;
        }
        let leader = if one {
            self.rng.one_of(&mut call_targets.clone())
        } else {
            call_targets.first().copied()
        };
        let Some(leader) = leader else { return false };
        let step = self.with_random_epoch(to(&leader));
        let Some(end) = predict(&self.model, &step) else {
            return false;
        };
        if one && !self.transfer_to(leader) {
            return false;
        }
        let target = if one {
            Target::Nodes(vec![leader])
        } else {
            Target::Leader
        };
        if let [away, ..] = away {
            return self.call_during_fault(&step, target, end, *away);
        }
        if all_up(&self.model)
            && self.call_targets(&[]).len() > 1
            && self.rng.once_in(FOLLOWER_CALL_ODDS)
        {
            return self.call_follower(&step);
        }
        // In a sweep, a lost response would leave the later rules unchecked.
        let plain =
            !one && self.sweep.is_none() && send == Send::Once && end == PredictedResult::Done;
        let changes = matches!(kind, Kind::Progress | Kind::Rotation);
        if plain && changes && self.rng.once_in(2) && self.hit(&step) {
            return true;
        }
        let short = plain && self.rng.once_in(6);
        self.call(&step, target, short)
    }

    /// Gives half of the `register-writer` calls an epoch that does not fit in 16 bits.
    fn with_random_epoch(&mut self, mut step: Step) -> Step {
        if let Step::Call {
            call: Call::RegisterWriter,
            send: Send::Once,
            epoch,
            ..
        } = &mut step
            && self.rng.once_in(2)
        {
            *epoch = Some(WIDE_EPOCH.into());
        }
        step
    }

    /// Adds a leadership transfer to this node. Returns false if there is no time for the transfer and a call.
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

    /// Adds a call without a concurrent fault. If `short` is set, the call gets a deadline that may expire before the
    /// response arrives.
    pub(super) fn call(&mut self, step: &Step, target: Target, short: bool) -> bool {
        if self.at + CALL > self.end {
            return false;
        }
        let deadline = if short {
            self.rng.one_of(&mut DEADLINES.to_vec())
        } else {
            None
        };
        let next = match deadline {
            Some(_) => self.lost(step),
            None => after(&self.model, step),
        };
        let Some((next, entry)) = next.zip(entry::call(self.at, step, target, deadline)) else {
            return false;
        };
        self.note_step(step);
        self.put(entry, CALL);
        self.model = next;
        true
    }

    /// Adds a call to a follower, provided that the rollout rules require followers to reject that call.
    fn call_follower(&mut self, step: &Step) -> bool {
        let mut aside = step.clone();
        if let Step::Call { leads, .. } = &mut aside {
            *leads = false;
        }
        let refused = predict(&self.model, &aside) == Some(PredictedResult::Refused);
        refused && self.call(&aside, Target::Follower, false)
    }

    /// Adds a call while a node is down or isolated, if the outcome is still predictable.
    fn call_during_fault(
        &mut self,
        step: &Step,
        target: Target,
        end: PredictedResult,
        away: u16,
    ) -> bool {
        let next = match end {
            PredictedResult::Done => self.lost(step),
            PredictedResult::Refused => after(&self.model, step),
        };
        let is_rejoin = |model: &Model| {
            let setup = model.setup(away).unwrap_or(Setup::bare(Release::R5D));
            model.is_up(away) || predict(model, &start_step(model, away, setup)).is_some()
        };
        let next = next.filter(is_rejoin);
        let entry = entry::call(self.at, step, target, Some(DEADLINE_DURING_FAULT));
        let Some((next, entry)) = next.zip(entry) else {
            return false;
        };
        self.put(entry, CALL);
        self.model = next;
        true
    }

    /// Adds a call together with a fault that kills, pauses or isolates the leader while the call is in flight.
    fn hit(&mut self, step: &Step) -> bool {
        let Step::Call { call, .. } = *step else {
            return false;
        };
        let kinds = self.kinds.iter().copied();
        let sudden = kinds.filter(|kind| kind.isolates == Some(Isolation::Sudden));
        let mut kinds: Vec<_> = sudden.collect();
        let enough = self.model.voters().len() > 2 && all_up(&self.model);
        let hold = self.rng.between(HIT_HOLD);
        let fits = self.at + hold + START <= self.end;
        let ready = enough && fits && all_would_serve(&self.model);
        let Some(kind) = self.rng.one_of(&mut kinds).filter(|_| ready) else {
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
        let hits = entry::fault_during(&mut self.rng, call, hold, kind);
        self.schedule.extend([entry, hits]);
        self.at += hold + self.rng.between(FAULT_GAP);
        self.model = next;
        true
    }

    /// Returns the state of the model after a call whose response may be lost. A key rotation is assumed to have
    /// succeeded, because its success does not affect which steps are allowed next.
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
