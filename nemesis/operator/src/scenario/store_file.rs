//! The form of the `rotation` scenario for a store file: a key's whole life, as far as the file describes it.

use std::time::Duration;

use keyquake_cluster::{FileEvent, StepPattern};
use keyquake_nemesis::{KILL, PlannedFault, Target, Trigger};

use super::{AFTER_KILL, DOWNTIME, JITTER, Script, TAIL};
use crate::maintenance::{KeyRotation, KeyStep, ROTATE_KEY};

/// The time for a restart and an election, and for writes that must use the new key.
const AFTER_ONLINE_ROTATION: u64 = 10_000;
/// How long a killed leader stays down, so that it cannot succeed itself.
const FAILOVER: u64 = 4000;

pub struct StoreRotation<'a> {
    pub nodes: u16,
    pub recovery_bound: Duration,
    pub rotation: Option<KeyRotation>,
    /// The steps that both the store and the host support.
    pub key_steps: &'a [KeyStep],
    /// The file that a node removes during a rolling rotation, if a trigger can watch it.
    pub key_file: Option<&'a str>,
}

impl StoreRotation<'_> {
    /// Returns the default duration of the workloads.
    pub fn time(&self) -> Duration {
        Duration::from_secs(self.script(0).now.div_ceil(1000)) + TAIL
    }

    pub fn schedule(&self, seed: u64, time: Duration) -> Vec<PlannedFault> {
        self.script(seed).spread_over(time)
    }

    fn script(&self, seed: u64) -> Script {
        let mut whole = Script::new(seed, false);
        let script = &mut whole;
        let node = script.rng.below(self.nodes.into()) as u16;
        let add = |script: &mut Script, step: KeyStep| {
            if self.key_steps.contains(&step) {
                let takes = step.usual_time(self.recovery_bound).as_millis() as u64;
                let at = Duration::from_millis(script.slot(takes));
                script.entries.push(PlannedFault {
                    at,
                    ..step.entry(node)
                });
            }
        };
        add(script, KeyStep::CrashInFirstStart);
        // Give the clients time to write data.
        script.now += 2000;
        for step in [
            KeyStep::Enable,
            KeyStep::CrashInStart,
            KeyStep::WrongKey,
            KeyStep::NoKey,
        ] {
            add(script, step);
        }
        if let Some(rotation) = self.rotation {
            self.rotate(script);
            add(script, KeyStep::CrashInReencryption);
            add(script, KeyStep::DropOldKey);
            // These kills come last, because they are the most likely to leave the cluster unavailable.
            match (rotation, self.key_file) {
                (KeyRotation::Online, _) => self.kill_in_online_rotations(script),
                (KeyRotation::Rolling, Some(file)) => self.kill_in_rolling_rotation(script, file),
                (KeyRotation::Rolling, None) => {}
            }
        }
        // Every node has to load all keys from its disk.
        let at = script.slot(self.gap());
        script
            .entries
            .push(PlannedFault::held(at, DOWNTIME.0, &KILL, Target::All));
        whole
    }

    fn gap(&self) -> u64 {
        match self.rotation {
            Some(KeyRotation::Online) => AFTER_ONLINE_ROTATION,
            _ => AFTER_KILL + self.recovery_bound.as_millis() as u64 / 3,
        }
    }

    fn rotate(&self, script: &mut Script) -> u64 {
        let target = match self.rotation {
            Some(KeyRotation::Online) => Target::Leader,
            _ => Target::All,
        };
        let at = script.slot(self.gap());
        script
            .entries
            .push(PlannedFault::held(at, 0, &ROTATE_KEY, target));
        at
    }

    fn kill_in_online_rotations(&self, script: &mut Script) {
        let applying = || Trigger::Applying(ROTATE_KEY.name);
        if self.nodes >= 3 {
            self.rotate(script);
            script.kill_when(applying(), Target::Follower);
            // A follower has to take over with a key that it has only just received.
            let at = self.rotate(script) + JITTER;
            script
                .entries
                .push(PlannedFault::held(at, FAILOVER, &KILL, Target::Leader));
        }
        self.rotate(script);
        script.kill_when(applying(), Target::Leader).hold = Duration::from_millis(FAILOVER);
    }

    fn kill_in_rolling_rotation(&self, script: &mut Script, file: &str) {
        let step = StepPattern {
            file: file.to_owned(),
            event: Some(FileEvent::Removed),
            before_folder_sync: false,
            number: 1,
        };
        self.rotate(script);
        script.kill_when(Trigger::File { step, node: None }, Target::Nodes(vec![0]));
    }
}
