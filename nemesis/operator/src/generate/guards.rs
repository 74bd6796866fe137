//! Sweeps the startup guards on one follower, except the one for colliding node IDs.

use std::collections::BTreeSet;

use keyquake_rollout::{Call, Setup, Step, Tamper};

use super::ScheduleBuilder;
use super::predict::PredictedResult::{Done, Refused};
use super::step_kind::Kind;
use crate::expected::outcomes;

impl ScheduleBuilder<'_> {
    /// Adds the refused starts and joins, a rollback, and finally a start with `rotate-on-startup`.
    pub(super) fn test_guards(&mut self) {
        self.note_cutover();
        let [node, leader, ..] = self.rng.shuffled(&self.model.voters())[..] else {
            return;
        };
        let Some(setup) = self.model.setup(node) else {
            return;
        };
        self.sweep(|builder| _ = builder.transfer_to(leader));
        self.refuse_each(&[Kind::RefusedFlags, Kind::TamperedFiles], node, setup);
        // The result depends on whether the rotation is still in the log, so there are two attempts.
        for call in [Call::RotateStorage, Call::RotateRaft] {
            self.sweep(|builder| {
                if builder.take(Kind::Save, &Step::Copy { node }, &[])
                    && builder.call_leader(leader, call, Done)
                {
                    builder.refuse(node, setup, setup, &[Tamper::SidecarOlder]);
                }
            });
        }
        self.sweep(|builder| {
            // The node's new epoch is certain to be registered only after a call has succeeded.
            if builder.take(Kind::Save, &Step::Copy { node }, &[])
                && builder.starts(node, setup, &[], Done)
                && builder.call_leader(leader, Call::Resync, Done)
            {
                builder.refuse(node, setup, setup, &[Tamper::SidecarOlder]);
            }
        });
        self.sweep(|builder| {
            let mut joins = builder.possible_steps(&[Kind::Refused], &[]);
            joins.retain(|(_, step)| matches!(step, Step::Member { .. }));
            builder.take_least_tried(&joins, &[]);
        });
        self.sweep(|builder| _ = builder.roll_back());
        // This guard needs a snapshot, which the node has taken in the meantime.
        self.refuse_each(&[Kind::OtherCutover], node, setup);
        self.if_allowed(|builder| {
            let rotating = Setup {
                rotate_on_startup: true,
                ..setup
            };
            if builder.starts(node, rotating, &[], Done) {
                builder.transfer_to(node);
            }
        });
    }

    /// Adds one refused start for each outcome, least tried first.
    fn refuse_each(&mut self, kinds: &[Kind], node: u16, correct: Setup) {
        let mut starts = self.possible_steps(kinds, &[]);
        starts.retain(|(_, step)| matches!(step, Step::Start { node: own, setup, .. } if *own == node && setup.release == correct.release));
        let (mut starts, mut seen) = (self.rng.shuffled(&starts), BTreeSet::new());
        starts.retain(|(_, step)| seen.insert(outcomes(&self.model, step)));
        for (_, step) in self.least_tried_first(starts, |(_, step)| step) {
            if let Step::Start { setup, tampers, .. } = step {
                self.sweep(|builder| builder.refuse(node, setup, correct, &tampers));
            }
        }
    }

    /// Adds a start that must be refused, and one with the correct flags and files.
    fn refuse(&mut self, node: u16, wrong: Setup, correct: Setup, tampers: &[Tamper]) {
        if self.starts(node, wrong, tampers, Refused) {
            let undo: &[Tamper] = if tampers.is_empty() {
                &[]
            } else {
                &[Tamper::Undone]
            };
            self.starts(node, correct, undo, Done);
        }
    }
}
