//! Sweeps the calls that a cluster must reject because it has no keys yet, or because a member is not ready for them.

use keyquake_rollout::{Call, KekFile, MemberChange, Release, Setup, SidecarPath, Step};

use super::ScheduleBuilder;
use super::predict::PredictedResult::{Done, Refused};
use super::predict::all_up;
use super::step_kind::Kind;

/// Rotations are omitted, because a store that accepts one may halt, and the rest of the trial would be lost.
const CALLS: [Call; 3] = [
    Call::RegisterWriter,
    Call::EnableStorageEnvelope,
    Call::EnableRaftEnvelope,
];

impl ScheduleBuilder<'_> {
    pub(super) fn premature_calls(&mut self) {
        let mut voters = self.rng.shuffled(&self.model.voters());
        voters.sort_by_key(|node| self.full_setup(*node).release);
        let (Some(&oldest), Some(&newest)) = (voters.first(), voters.last()) else {
            return;
        };
        if self.full_setup(oldest) != self.full_setup(newest) {
            self.sweep(|builder| builder.call_without_keys(oldest));
        }
        self.sweep(|builder| {
            builder.call_without_keys(newest);
            builder.if_allowed(|builder| builder.start_without_sidecar(oldest));
            if voters.len() > 2 && builder.bootstrap_without(oldest, newest) {
                builder.call_while_down(oldest, newest);
                builder.if_allowed(|builder| builder.call_with_incapable_learner(newest));
            }
        });
        // The requested faults could otherwise take all the time that is left for the two cutovers.
        if self.model.is_bootstrapped() {
            for _ in 0..2 {
                self.if_allowed(|builder| _ = builder.step_of(&[Kind::Progress], &[]));
            }
        }
    }

    fn full_setup(&self, node: u16) -> Setup {
        Setup::full(
            self.model
                .setup(node)
                .map_or(Release::DEFAULT, |setup| setup.release),
        )
    }

    /// Restarts a node with these flags, unless it has them or its release has no keys.
    fn set_flags(&mut self, node: u16, setup: Setup) -> bool {
        setup.release < Release::FIRST_WITH_KEYS
            || self.model.is_up(node) && self.model.setup(node) == Some(setup)
            || self.starts(node, setup, &[], Done)
    }

    fn refused_calls(&mut self, leader: u16) {
        for call in CALLS {
            self.call_leader(leader, call, Refused);
        }
    }

    fn call_without_keys(&mut self, node: u16) {
        if self.set_flags(node, self.full_setup(node)) && self.transfer_to(node) {
            self.refused_calls(node);
        }
    }

    /// Once a node has keys, other guards would refuse these starts too.
    fn start_without_sidecar(&mut self, node: u16) {
        let full = self.full_setup(node);
        let wrong = [
            Setup {
                sidecar: SidecarPath::Undurable,
                ..full
            },
            Setup {
                kek: KekFile::Absent,
                ..full
            },
        ];
        for setup in wrong.into_iter().filter(|_| full.release >= Release::R6C) {
            self.starts(node, setup, &[], Refused);
        }
        if !self.model.is_up(node) {
            self.set_flags(
                node,
                Setup {
                    enabled: false,
                    ..full
                },
            );
        }
    }

    /// Creates the keys while one voter has encryption turned off, or has a release on which it must halt.
    fn bootstrap_without(&mut self, straggler: u16, leader: u16) -> bool {
        let has_flags = self.model.voters().into_iter().all(|node| {
            self.set_flags(
                node,
                Setup {
                    enabled: node != straggler,
                    ..self.full_setup(node)
                },
            )
        });
        if !has_flags || !self.call_leader(leader, Call::Bootstrap, Done) {
            return false;
        }
        self.refused_calls(leader);
        if let Some(setup) = self.model.setup(straggler).filter(|_| !all_up(&self.model)) {
            self.starts(straggler, setup, &[], Refused);
            return self.repair();
        }
        self.set_flags(straggler, self.full_setup(straggler))
    }

    fn call_while_down(&mut self, node: u16, leader: u16) {
        let full = self.full_setup(node);
        if self.has_cutover_call(leader)
            && self.starts(
                node,
                Setup {
                    kek: KekFile::Missing,
                    ..full
                },
                &[],
                Refused,
            )
        {
            self.refused_calls(leader);
            self.set_flags(node, full);
        }
    }

    fn call_with_incapable_learner(&mut self, leader: u16) {
        if !self.has_cutover_call(leader) {
            return;
        }
        let (spare, full) = (self.born, self.full_setup(leader));
        let mut joins = self.possible_steps(&[Kind::Join], &[]).into_iter();
        let join = joins.find_map(|(_, mut step)| {
            let Step::Member {
                change: MemberChange::AddLearner,
                setup,
                ..
            } = &mut step
            else {
                return None;
            };
            *setup = Setup {
                enabled: false,
                ..full
            };
            Some(step)
        });
        if join.is_some_and(|join| self.take(Kind::Join, &join, &[])) {
            self.refused_calls(leader);
            self.set_flags(spare, full);
        }
    }

    fn has_cutover_call(&self, node: u16) -> bool {
        self.full_setup(node).release >= Call::EnableStorageEnvelope.needs()
    }
}
