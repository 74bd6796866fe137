//! Generates `sidecar-cutover` tampering. A node detects it by comparing the sidecar with its latest snapshot, so the
//! step is possible only after the node has taken a snapshot with Raft log encryption enabled.

use keyquake_rollout::{Step, Tamper};

use super::ScheduleBuilder;
use crate::request::Roll;

impl ScheduleBuilder<'_> {
    /// Records the current time if Raft log encryption has just been enabled.
    pub(super) fn note_cutover(&mut self) {
        if self.model.raft_cutover() {
            self.cutover_at.get_or_insert(self.at);
        }
    }

    /// Returns a step that changes the cutover index, for each of the `candidates` that corrupts the sidecar of an
    /// initial member. Both changes need the same setup and can be undone. A schedule needs only one such step.
    pub(super) fn cutover_tampers(&self, candidates: &[Step]) -> Vec<Step> {
        let times = self.cutover_at.zip(self.beginning.snapshot_within);
        let has_snapshot = times.is_some_and(|(cutover_at, within)| self.at >= cutover_at + within);
        if !has_snapshot || self.has_changed_cutover() {
            return Vec::new();
        }
        let changed = |step: &Step| {
            let mut step = step.clone();
            let Step::Start { node, tampers, .. } = &mut step else {
                return None;
            };
            let fits = *node < self.born && *tampers == [Tamper::SidecarCorrupt];
            *tampers = vec![Tamper::SidecarCutover];
            fits.then_some(step)
        };
        candidates.iter().filter_map(changed).collect()
    }

    fn has_changed_cutover(&self) -> bool {
        let mut rolls = self.schedule.iter().filter_map(Roll::of);
        rolls.any(|roll| roll.tampers.contains(&Tamper::SidecarCutover))
    }
}
