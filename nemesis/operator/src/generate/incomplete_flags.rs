//! Tests the encryption gate: a leader that is missing one of its three encryption settings must reject a bootstrap.
//! The random walk rarely reaches this state, because rolling upgrades change all three settings together.

use keyquake_nemesis::Target;
use keyquake_rollout::{Call, KekFile, Release, Send, Setup, SidecarPath, Step};

use super::predict::{PredictedResult, after, predict, start_step};
use super::step_kind::Kind;
use super::{ScheduleBuilder, leader_call};
use crate::expected::outcomes;

impl ScheduleBuilder<'_> {
    /// Tests the least tested incomplete setup, and then those that the campaign has never tested.
    pub(super) fn bootstrap_with_incomplete_flags(&mut self) {
        if self.incomplete_bootstrap(u32::MAX) {
            while self.incomplete_bootstrap(0) {}
        }
    }

    /// Restarts a member with the least tested incomplete setup, makes it the leader, and sends it a bootstrap. Returns
    /// false, and adds nothing, if that is not possible or has been tested more than `times_max` times.
    fn incomplete_bootstrap(&mut self, times_max: u32) -> bool {
        let starts = self.incomplete_starts();
        let starts = self.rng.shuffled(&starts).into_iter();
        let ranked = starts.filter_map(|(node, start)| {
            let model = after(&self.model, &start)?;
            let call = leader_call(Call::Bootstrap, Send::Once, node, &[]);
            let is_refused = predict(&model, &call) == Some(PredictedResult::Refused);
            let times = outcomes(&model, &call).into_iter();
            let times = times.filter_map(|outcome| self.tried.get(&outcome)).min();
            is_refused.then_some((times.copied().unwrap_or(0), node, start, call))
        });
        let ranked = ranked.filter(|(times, ..)| *times <= times_max);
        let Some((_, node, start, call)) = ranked.min_by_key(|(times, ..)| *times) else {
            return false;
        };
        let before = self.clone();
        let is_taken = self.take(Kind::Flags, &start, &[])
            && self.transfer_to(node)
            && self.call(&call, Target::Nodes(vec![node]), false);
        if !is_taken || self.is_late() {
            *self = before;
            return false;
        }
        for outcome in outcomes(&self.model, &call) {
            *self.tried.entry(outcome).or_default() += 1;
        }
        true
    }

    /// Returns the restarts after which a voter serves requests with two of the three settings.
    fn incomplete_starts(&self) -> Vec<(u16, Step)> {
        let mut starts = Vec::new();
        for node in self.model.voters() {
            let release = self.model.setup(node).map(|setup| setup.release);
            let Some(release) = release.filter(|release| *release >= Release::FIRST_WITH_KEYS)
            else {
                continue;
            };
            let [mut no_flag, mut no_kek, mut no_sidecar] = [Setup::full(release); 3];
            no_flag.enabled = false;
            no_kek.kek = KekFile::Absent;
            no_sidecar.sidecar = SidecarPath::Off;
            let steps = [no_flag, no_kek, no_sidecar]
                .map(|setup| (node, start_step(&self.model, node, setup)));
            starts.extend(steps);
        }
        starts.retain(|(_, step)| predict(&self.model, step) == Some(PredictedResult::Done));
        starts
    }
}
