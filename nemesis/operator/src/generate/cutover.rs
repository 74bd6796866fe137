//! Generates `sidecar-cutover` tampering. A node detects it by comparing the sidecar with its latest snapshot, so the
//! step is possible only after the node has taken a snapshot with Raft log encryption enabled.

use keyquake_rollout::{Step, Tamper};

use super::ScheduleBuilder;

impl ScheduleBuilder<'_> {
    /// Records the current time if Raft log encryption has just been enabled.
    pub(super) fn note_cutover(&mut self) {
        if self.model.raft_cutover() {
            self.cutover_at.get_or_insert(self.at);
        }
    }

    /// Returns a step that changes the cutover index, for each of the `candidates` that corrupts the sidecar of an
    /// initial member. Both changes need the same setup and can be undone.
    pub(super) fn cutover_tampers(&self, candidates: &[Step]) -> Vec<Step> {
        let times = self.cutover_at.zip(self.beginning.snapshot_within);
        if times.is_none_or(|(cutover_at, within)| self.at < cutover_at + within) {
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
}
