//! Sends calls that need keys before the bootstrap. The random walk rarely does, because it soon creates the keys.

use keyquake_nemesis::Target;
use keyquake_rollout::{Call, Release, Send, Setup};

use super::predict::{PredictedResult, predict, start_step};
use super::step_kind::Kind;
use super::{ScheduleBuilder, leader_call};

/// Rotations are omitted, because a store that accepts one may halt, and the rest of the trial would be lost.
const CALLS: [Call; 3] = [
    Call::RegisterWriter,
    Call::EnableStorageEnvelope,
    Call::EnableRaftEnvelope,
];

impl ScheduleBuilder<'_> {
    /// Does nothing outside of trials, or if the cluster may have keys.
    pub(super) fn premature_calls(&mut self) {
        if self.is_trial() && !self.model.may_be_bootstrapped() {
            let before = self.clone();
            if !self.call_oldest_voter() || self.is_late() {
                *self = before;
            }
        }
    }

    /// Gives the voter with the oldest release all flags that it supports, makes it the leader, and sends it the calls.
    fn call_oldest_voter(&mut self) -> bool {
        let voters = self
            .model
            .voters()
            .into_iter()
            .filter_map(|node| Some((node, self.model.setup(node)?)));
        let Some((node, setup)) = voters.min_by_key(|(_, setup)| setup.release) else {
            return false;
        };
        let full = Setup::full(setup.release);
        let start = start_step(&self.model, node, full);
        let has_flags = setup == full
            || setup.release < Release::FIRST_WITH_KEYS
            || self.take(Kind::Flags, &start, &[]);
        if !has_flags || !self.transfer_to(node) {
            return false;
        }
        let mut is_sent = false;
        let without = self.beginning.without.clone();
        for call in CALLS.into_iter().filter(|call| !without.contains(call)) {
            let call = leader_call(call, Send::Once, node, &[]);
            is_sent |= predict(&self.model, &call) == Some(PredictedResult::Refused)
                && self.call(&call, Target::Nodes(vec![node]), false);
        }
        is_sent
    }
}
