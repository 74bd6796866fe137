//! Generates schedules that test key retirement and the KMS. Both need specific sequences of calls and faults, which a
//! random walk rarely produces. These schedules are therefore assembled from predefined sequences of steps, called
//! episodes.

use std::time::Duration;

use keyquake_nemesis::generate::{FAULT_GAP, HOLD, last_heal, possible, target};
use keyquake_nemesis::{
    FaultKind, Isolation, KMS_SLOW, PlannedFault, SeededRng, Target, Trigger, When,
};
use keyquake_rollout::{Call, FlagChange, KekFile, Mistake, Release, Send};
use toml::Table;

use crate::request::{CallRequest, Roll, planned};
use crate::steps::{ADMIN, DESTROY_KEK, ROLL, ROTATE_KEK};

/// The time reserved for each kind of step. All times in this module are in milliseconds.
const CALL: u64 = 600;
const REWRITE: u64 = 1_300;
const START: u64 = 1_300;
/// The range of durations of a fault that is injected while a call is in flight.
const HIT_HOLD: (u64, u64) = (500, 1_200);
/// The ranges of durations of a KMS fault that overlaps a node restart. After a short one, the node is still waiting
/// for the KMS. During a long one, it gives up.
const SHORT_OUTAGE_AT_START: (u64, u64) = (2_000, 4_000);
const LONG_OUTAGE_AT_START: (u64, u64) = (7_000, 8_000);
/// The range of durations of a KMS fault that overlaps key changes.
const OUTAGE_AT_CHANGE: (u64, u64) = (1_500, 2_200);
/// Generation stops after this many episodes (predefined sequences of steps) have been discarded because they did not
/// fit into the remaining time.
const ATTEMPTS: u32 = 8;

/// Generates a schedule for `nodes` nodes that run `release` and have keys. `faults` lists the enabled kinds of fault,
/// and `without` the calls to omit. Keys are rewrapped and retired only from release 9 on.
pub fn generate_lifecycle(
    seed: u64,
    duration: Duration,
    (nodes, has_kms): (u16, bool),
    release: &str,
    faults: &[&'static FaultKind],
    without: &[Call],
) -> Vec<PlannedFault> {
    let mut rng = SeededRng::new(*b"keyquake lifecycl________ plan 1", seed);
    let kinds = rng.shuffled(&possible(nodes, faults));
    let mut builder = Episodes {
        rng,
        nodes,
        has_kms,
        release,
        retires: release.parse() == Ok(Release::R9),
        kinds,
        without,
        at: 2_000,
        schedule: Vec::new(),
    };
    let (mut pending, mut too_long) = (Vec::new(), 0);
    while too_long < ATTEMPTS {
        if pending.is_empty() {
            pending = builder.round();
        }
        let (length, at) = (builder.schedule.len(), builder.at);
        match pending.pop() {
            Some(Episode::Retirement) => builder.retirement(),
            Some(Episode::OfflineReplica) => builder.offline_replica(),
            Some(Episode::Rewrap) => builder.rewrap(),
            Some(Episode::KekRotation) => builder.kek_step(&ROTATE_KEK),
            Some(Episode::StartWithoutKms(kind)) => builder.start_without_kms(kind),
            Some(Episode::KeyChangesWithoutKms) => builder.key_changes_without_kms(),
            Some(Episode::Fault(kind)) => builder.fault(kind),
            None => break,
        }
        if builder.at > last_heal(duration) {
            builder.schedule.truncate(length);
            (builder.at, too_long) = (at, too_long + 1);
        }
        // Always advance the time, so that the loop terminates even if `without` excludes every call.
        builder.at += 100;
    }
    builder.schedule
}

#[derive(Clone, Copy)]
enum Episode {
    Retirement,
    OfflineReplica,
    Rewrap,
    KekRotation,
    KeyChangesWithoutKms,
    StartWithoutKms(&'static FaultKind),
    Fault(&'static FaultKind),
}

struct Episodes<'a> {
    rng: SeededRng,
    nodes: u16,
    has_kms: bool,
    release: &'a str,
    retires: bool,
    kinds: Vec<&'static FaultKind>,
    without: &'a [Call],
    at: u64,
    schedule: Vec<PlannedFault>,
}

impl Episodes<'_> {
    /// Returns one episode (a predefined sequence of steps) of each type, including one for each enabled fault, in
    /// random order.
    fn round(&mut self) -> Vec<Episode> {
        let mut all = Vec::new();
        if self.retires {
            all.extend([Episode::Retirement, Episode::Rewrap]);
            all.extend((self.nodes > 2).then_some(Episode::OfflineReplica));
        } else {
            all.push(Episode::KekRotation);
        }
        let others = self.kinds.iter().copied().filter(|kind| !kind.needs_kms);
        all.extend(others.map(Episode::Fault));
        let mut outages = self.kms_faults();
        if outages.len() > 1 {
            // A slow KMS only delays a start.
            outages.retain(|kind| *kind != &KMS_SLOW);
        }
        if let Some(kind) = self.rng.one_of(&mut outages) {
            all.extend([
                Episode::KeyChangesWithoutKms,
                Episode::StartWithoutKms(kind),
            ]);
        }
        let mut all = self.rng.shuffled(&all);
        // Episodes are taken from the end. These two are long, and would rarely fit after the others.
        all.sort_by_key(|one| matches!(one, Episode::Retirement | Episode::StartWithoutKms(_)));
        all
    }

    fn kms_faults(&self) -> Vec<&'static FaultKind> {
        Vec::from_iter(self.kinds.iter().copied().filter(|kind| kind.needs_kms))
    }

    /// Rotates a key, rewrites the data and retires the old key. Crashes and invalid requests are mixed in.
    fn retirement(&mut self) {
        let (rotate, retire) = if self.rng.once_in(4) {
            // Otherwise, the rewrite would find no row with an old key.
            self.call(Call::RotateStorage);
            (Call::RotateRaft, Call::RetireRaftDek)
        } else {
            (Call::RotateStorage, Call::RetireDek)
        };
        let rotations = if self.rng.once_in(8) { 1 } else { 2 };
        (0..rotations).for_each(|_| self.call(rotate));
        // Without a mistake, the request is invalid because the data has not been rewritten yet.
        for mistake in [None, Some(Mistake::ActiveKey), Some(Mistake::UnknownKey)] {
            // Always try the active key, because retiring it would lose the most data.
            if self.rng.once_in(2) && mistake != Some(Mistake::ActiveKey) {
                continue;
            }
            self.send(CallRequest {
                mistake,
                ..CallRequest::once(retire)
            });
        }
        self.interrupted(Call::Rewrite);
        self.call(Call::Rewrite);
        for _ in 0..rotations {
            if !(self.rng.once_in(3) && self.interrupted(retire)) {
                self.call(retire);
            }
        }
        if rotations > 1 {
            // Resend the first rotation request. The key that it created has been retired by now.
            self.send(CallRequest {
                send: Send::Older,
                ..CallRequest::once(rotate)
            });
        }
    }

    /// Tries to retire a key while a member is down, and again after it has returned.
    fn offline_replica(&mut self) {
        let node = self.node();
        for kek in [KekFile::Missing, KekFile::Own] {
            let flags = FlagChange {
                kek: Some(kek),
                ..FlagChange::default()
            };
            self.roll(
                node.clone(),
                &Roll {
                    flags,
                    ..Roll::default()
                },
            );
            if kek == KekFile::Missing {
                self.call(Call::RotateStorage);
            }
            self.call(Call::Rewrite);
            self.call(Call::RetireDek);
        }
    }

    /// Rewraps the keys. With a KMS, also rotates the KEK, destroys its old version, and then restarts a node.
    fn rewrap(&mut self) {
        let replaces_kek = self.has_kms && !self.without.contains(&Call::RewrapDeks);
        // A rewrap must include the inactive keys, and an earlier episode may have retired them all.
        self.call(Call::RotateStorage);
        if replaces_kek {
            self.kek_step(&ROTATE_KEK);
        }
        self.interrupted(Call::RewrapDeks);
        self.call(Call::RewrapDeks);
        if self.rng.once_in(2) {
            self.call_during(Call::RewrapDeks, Call::RotateStorage);
        }
        if replaces_kek && !self.without.contains(&Call::Rewrite) {
            // Send the `rewrite` call first, because the Raft logs still contain keys that are wrapped with the old KEK
            // version, and a restarted node may replay those entries.
            self.call(Call::Rewrite);
            self.kek_step(&DESTROY_KEK);
            let node = self.node();
            self.restart(node);
        }
    }

    fn fault(&mut self, kind: &'static FaultKind) {
        let target = target(&mut self.rng, kind, self.nodes);
        self.fault_with_steps(kind, target, HOLD, |_| {});
    }

    /// Restarts a node during a KMS fault.
    fn start_without_kms(&mut self, kind: &'static FaultKind) {
        let node = self.node();
        let holds = if self.rng.once_in(4) {
            SHORT_OUTAGE_AT_START
        } else {
            LONG_OUTAGE_AT_START
        };
        self.fault_with_steps(kind, node.clone(), holds, |episodes| episodes.restart(node));
    }

    /// Changes keys during each KMS fault on a follower, and occasionally during one on any target. A leader without
    /// access to the KMS rejects the calls, so only a fault on a follower tests how a node applies them.
    fn key_changes_without_kms(&mut self) {
        let mut kinds = self.kms_faults();
        let replica = if self.nodes > 1 {
            Target::Follower
        } else {
            Target::Leader
        };
        for &kind in &kinds {
            self.key_change_without_kms(kind, replica.clone());
        }
        if self.rng.once_in(4)
            && let Some(kind) = self.rng.one_of(&mut kinds)
        {
            let target = target(&mut self.rng, kind, self.nodes);
            self.key_change_without_kms(kind, target);
        }
    }

    /// Rotates and rewraps keys during a KMS fault.
    fn key_change_without_kms(&mut self, kind: &'static FaultKind, target: Target) {
        self.fault_with_steps(kind, target, OUTAGE_AT_CHANGE, |episodes| {
            // A step does not finish until the nodes have applied its entry, which the fault may delay. Send the rewrap
            // while the rotation is in flight, because it would otherwise not start until the fault is over.
            episodes.call(Call::RotateStorage);
            if episodes.retires {
                episodes.call_during(Call::RotateStorage, Call::RewrapDeks);
            }
        });
    }

    /// Adds a fault, and calls `add_steps` to add the steps that run while it is active.
    fn fault_with_steps(
        &mut self,
        kind: &'static FaultKind,
        target: Target,
        holds: (u64, u64),
        add_steps: impl FnOnce(&mut Self),
    ) {
        let hold = self.rng.between(holds);
        let fault = PlannedFault::generated(&mut self.rng, self.at, hold, kind, target);
        self.schedule.push(fault);
        let healed = self.at + hold;
        self.at += 300;
        add_steps(self);
        self.at = self.at.max(healed) + self.rng.between(FAULT_GAP);
    }

    /// Adds a call and a fault that interrupts it. Returns false, and adds nothing, if no enabled fault is suitable.
    fn interrupted(&mut self, call: Call) -> bool {
        let mut kinds = self.kinds.clone();
        // Pauses and partitions are not used, because the call would wait for the unreachable member until it timed
        // out.
        kinds.retain(|kind| {
            let crashes = kind.isolates == Some(Isolation::Sudden) && kind.terminates_nodes;
            crashes || (kind.needs_kms && call == Call::RewrapDeks)
        });
        let Some(kind) = self
            .rng
            .one_of(&mut kinds)
            .filter(|_| !self.without.contains(&call))
        else {
            return false;
        };
        self.call(call);
        let (hold, target) = (
            self.rng.between(HIT_HOLD),
            target(&mut self.rng, kind, self.nodes),
        );
        // A single node may be repaired by a snapshot, which would hide what its rewrite job has lost.
        let target = if call == Call::Rewrite && !self.rng.once_in(4) {
            Target::All
        } else {
            target
        };
        let fault = PlannedFault::generated(&mut self.rng, 0, hold, kind, target);
        self.trigger(call, fault);
        self.at += hold + START;
        true
    }

    /// Adds an entry that starts between 1 and 255 ms after the preceding call is sent.
    fn trigger(&mut self, call: Call, entry: PlannedFault) {
        // The rewrite job starts only after its entry has been committed.
        let least = if call == Call::Rewrite { 6 } else { 0 };
        let magnitude = 1 << (least + self.rng.below(8 - least));
        self.schedule.push(PlannedFault {
            at: Duration::from_millis(magnitude + self.rng.below(magnitude)),
            when: Some(When {
                trigger: Trigger::Sent(call.to_string()),
                within: None,
            }),
            ..entry
        });
    }

    /// Sends `second` while `first` is in flight, provided that `first` is the preceding entry.
    fn call_during(&mut self, first: Call, second: Call) {
        let follows = self.schedule.last().and_then(PlannedFault::call) == Some(first.as_str());
        if follows && !self.without.contains(&second) {
            self.trigger(
                first,
                planned(0, &ADMIN, Target::Leader, &CallRequest::once(second)),
            );
            self.at += CALL;
        }
    }

    fn call(&mut self, call: Call) {
        self.send(CallRequest::once(call));
    }

    fn send(&mut self, request: CallRequest) {
        if !self.without.contains(&request.call) {
            self.schedule
                .push(planned(self.at, &ADMIN, Target::Leader, &request));
            self.at += if request.call == Call::Rewrite {
                REWRITE
            } else {
                CALL
            };
        }
    }

    fn kek_step(&mut self, kind: &'static FaultKind) {
        self.schedule
            .push(planned(self.at, kind, Target::Leader, &Table::new()));
        self.at += 300;
    }

    fn restart(&mut self, target: Target) {
        self.roll(
            target,
            &Roll {
                release: Some(self.release.to_owned()),
                ..Roll::default()
            },
        );
    }

    fn roll(&mut self, target: Target, roll: &Roll) {
        self.schedule.push(planned(self.at, &ROLL, target, roll));
        self.at += START;
    }

    fn node(&mut self) -> Target {
        Target::Nodes(vec![self.rng.below(self.nodes.into()) as u16])
    }
}

#[cfg(test)]
mod tests {
    use keyquake_nemesis::KMS_UNREACHABLE;

    use super::*;

    #[test]
    fn rewrites_and_rewraps_have_an_old_storage_key_to_work_on() {
        for seed in 0..100 {
            let schedule =
                generate_lifecycle(seed, Duration::from_secs(40), (3, true), "9", &[], &[]);
            let mut calls = schedule.iter().filter_map(PlannedFault::call);
            for call in [Call::Rewrite, Call::RewrapDeks].map(Call::as_str) {
                let before = Vec::from_iter(calls.by_ref().take_while(|one| *one != call));
                assert!(
                    before.contains(&Call::RotateStorage.as_str()),
                    "{seed}: {call}"
                );
            }
        }
    }

    #[test]
    fn kms_faults_overlap_restarts_and_key_changes_that_followers_must_apply() {
        let time = Duration::from_secs(60);
        let count = |matches: fn(&PlannedFault, &PlannedFault) -> bool| {
            let has_overlap = |seed: &u64| {
                let schedule =
                    generate_lifecycle(*seed, time, (3, true), "9", &[&KMS_UNREACHABLE], &[]);
                schedule.array_windows().any(|[fault, step]| {
                    fault.when.is_none() && step.at < fault.at + fault.hold && matches(fault, step)
                })
            };
            (0..100).filter(has_overlap).count()
        };
        assert_eq!(
            count(|fault, step| step.kind == &ROLL && step.target == fault.target),
            100
        );
        let on_follower =
            count(|fault, step| fault.target == Target::Follower && step.kind == &ADMIN);
        assert_eq!(on_follower, 100);
        assert!(count(|fault, step| fault.target == Target::Leader && step.kind == &ADMIN) > 0);
    }
}
