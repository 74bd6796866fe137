//! Generates a schedule that tests one startup guard after another. There are many guards, and the random walk reaches
//! only one or two of them in a trial.

use super::predict::all_up;
use super::step_kind::Kind;
use super::{GAP, START, ScheduleBuilder};

/// The kinds of restart that a startup guard must refuse.
const REFUSED_STARTS: [Kind; 4] = [
    Kind::RefusedFlags,
    Kind::TamperedFiles,
    Kind::OlderSidecar,
    Kind::OtherCutover,
];

impl ScheduleBuilder<'_> {
    /// Adds the requested faults, then as many refused starts as fit, and finally a start with `rotate-on-startup`.
    pub(super) fn test_guards(&mut self) {
        self.note_cutover();
        // Inject the faults first, because one guard needs a snapshot, which the nodes take in the meantime.
        while self.time_for_missing() > 0 && self.fault() {}
        let end = self.end;
        self.end = end.saturating_sub(START + GAP.1);
        while all_up(&self.model) {
            let starts = self.possible_steps(&REFUSED_STARTS, &[]);
            if !(self.take_least_tried(&starts, &[]) && self.repair()) {
                break;
            }
        }
        self.end = end;
        self.step_of(&[Kind::RotateOnStartup], &[]);
    }
}
