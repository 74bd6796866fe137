//! Builds a schedule from fixed sequences of entries, for the kinds that aim at specific events. All times are in
//! milliseconds.

use std::time::Duration;

use keyquake_cluster::{FileEvent, StepPattern};
use keyquake_nemesis::generate::{FAULT_GAP, last_heal, possible};
use keyquake_nemesis::{FaultKind, PlannedFault, SeededRng, Target, Trigger, When};
use keyquake_operator::{
    ADMIN, Call, CallRequest, KeyRotation, ROTATE_KEY, Release, planned, split_build,
};

use super::aim::Crash;
use super::draft::Draft;
use super::episodes::BRIEF;
use super::state::keep_steady;
use crate::Encryption;

const KEY: [u8; 32] = *b"keyquake script  ________ plan 1";
/// The range of start times. Clients need to write some data first.
const FIRST_AT: (u64, u64) = (2_500, 4_000);
/// Without a known key file, a node crashes at one of this many files that it creates during a rolling rotation.
const CREATED_FILES: u64 = 8;

pub struct TrialScript<'a, 'b> {
    pub draft: &'a mut Draft<'b>,
    pub rng: SeededRng,
    /// The start of the next sequence.
    pub at: u64,
}

impl<'a, 'b> TrialScript<'a, 'b> {
    /// Starts a script. The load is steady, because each sequence needs requests before and after it.
    pub fn new(draft: &'a mut Draft<'b>) -> TrialScript<'a, 'b> {
        keep_steady(&mut draft.plan);
        let mut rng = SeededRng::new(KEY, draft.plan.seed);
        TrialScript {
            at: rng.between(FIRST_AT),
            rng,
            draft,
        }
    }

    /// Returns the time that the store typically needs to replace its leader, with a margin.
    pub fn failover(&self) -> u64 {
        (self.draft.store.recovery_bound.as_millis() as u64 / 3).next_multiple_of(100)
    }

    /// Returns the time that is left for faults.
    pub fn left(&self) -> u64 {
        last_heal(self.draft.plan.time).saturating_sub(self.at)
    }

    pub fn has_file_triggers(&self) -> bool {
        self.draft.allowed.has_disks
    }

    /// Returns the allowed faults that match, in random order.
    pub fn faults(&mut self, matches: fn(&FaultKind) -> bool) -> Vec<&'static FaultKind> {
        let mut kinds = possible(self.draft.plan.cluster.nodes, &self.draft.allowed.faults);
        kinds.retain(|kind| matches(kind));
        self.rng.shuffled(&kinds)
    }

    /// Appends a sequence whose start times are relative, and reserves `takes` for it. Returns false if it does not fit.
    pub fn add(&mut self, takes: u64, entries: impl IntoIterator<Item = PlannedFault>) -> bool {
        if takes > self.left() {
            return false;
        }
        for mut entry in entries {
            if entry.when.is_none() {
                entry.at += Duration::from_millis(self.at);
            }
            self.draft.plan.faults.push(entry);
        }
        self.at += takes;
        true
    }

    /// Returns the step for a key change, or `None` if the plan cannot have it.
    pub fn key_change(&self, call: Call) -> Option<PlannedFault> {
        let Draft {
            plan,
            allowed,
            steps,
            ..
        } = &*self.draft;
        if let Some(steps) = steps {
            return steps
                .rotation
                .clone()
                .filter(|_| call == Call::RotateStorage);
        }
        let cluster = &plan.cluster;
        let is_supported = |node| {
            let stage = split_build(cluster.initial_release(node)).0.parse();
            stage.unwrap_or(Release::DEFAULT) >= call.needs()
        };
        (allowed.has_steps
            && !allowed.without.contains(&call)
            && cluster.encryption != Encryption::Off
            && cluster.groups == 1
            && (0..cluster.nodes).all(is_supported))
        .then(|| planned(0, &ADMIN, Target::Leader, &CallRequest::once(call)))
    }

    /// Appends a key change, and a crash while a node applies it. Returns false if that is not possible.
    pub fn crash(
        &mut self,
        Crash {
            call,
            fault,
            is_leader,
        }: Crash,
    ) -> bool {
        let has_target = is_leader || self.draft.plan.cluster.nodes > 1;
        let is_possible = has_target && self.draft.allowed.faults.contains(&fault);
        let Some(step) = self.key_change(call).filter(|_| is_possible) else {
            return false;
        };
        let trigger = match self.draft.store.key_rotation() {
            None => Trigger::Applying(call.as_str()),
            Some(KeyRotation::Online) if is_leader => Trigger::Applying(ROTATE_KEY.name),
            // The rotation is usually complete by the time that a poll sees the leader's new key.
            Some(KeyRotation::Online) => Trigger::During(ROTATE_KEY.name.to_owned()),
            Some(KeyRotation::Rolling) if !self.has_file_triggers() => return false,
            Some(KeyRotation::Rolling) => match self.draft.store.key_file.clone() {
                Some(file) => file_trigger(file, Some(FileEvent::Removed), 1),
                None => file_trigger(
                    "*".to_owned(),
                    Some(FileEvent::Created),
                    1 + self.rng.below(CREATED_FILES),
                ),
            },
        };
        // A leader that restarts immediately often succeeds itself, so keep it down half of the time.
        let failover = self.failover();
        let hold = if is_leader && self.rng.once_in(2) {
            failover
        } else {
            self.rng.between(BRIEF)
        };
        let target = if is_leader {
            Target::Leader
        } else {
            Target::Follower
        };
        let crash = PlannedFault {
            when: Some(When {
                trigger,
                within: None,
            }),
            ..PlannedFault::generated(&mut self.rng, 0, hold, fault, target)
        };
        self.add(failover + FAULT_GAP.1, [step, crash])
    }
}

/// Returns a trigger for the `number`th such event on the target of its fault. `None` matches any event.
pub fn file_trigger(file: String, event: Option<FileEvent>, number: u64) -> Trigger {
    let step = StepPattern {
        file,
        event,
        before_folder_sync: false,
        number: number as u32,
    };
    Trigger::File { step, node: None }
}
