//! The built-in scenarios: fixed sequences of steps whose targets and timing depend on a seed.
//!
//! No step states its expected outcome, because the rollout model derives it. The sequences stay valid on a slow host:
//! every entry waits for the one before it, and no fault needs network namespaces, mounts or control groups.

use std::time::Duration;

use keyquake_nemesis::{KILL, PlannedFault, SeededRng, Target, Trigger, When};
use keyquake_rollout::{Call, FlagChange, Release, Switch};
use toml::Table;

use crate::request::{CallRequest, Roll, planned};
use crate::steps::{ADMIN, ROLL, TRANSFER};

/// The time from one step to the next, in milliseconds, before jitter is added.
const AFTER_ROLL: u64 = 1100;
const AFTER_TRANSFER: u64 = 200;
const AFTER_CALL: u64 = 1200;
const AFTER_KILL: u64 = 3000;
/// The maximum amount by which the seed shifts a step. It is less than every gap above, so steps keep their order.
const JITTER: u64 = 150;
/// The range of times for which a killed node stays down, in milliseconds.
const DOWNTIME: (u64, u64) = (700, 1300);

/// A named sequence of operator steps and faults.
#[derive(Debug)]
pub struct Scenario {
    /// The value of `--scenario`.
    pub name: &'static str,
    /// A one-line description for the help.
    pub about: &'static str,
    /// The default duration of the workloads, which is also the minimum.
    pub time: Duration,
    steps: fn(&mut Script),
}

/// All built-in scenarios.
pub static SCENARIOS: [Scenario; 2] = [
    Scenario {
        name: "6a-to-6b",
        about: "Upgrade from 6A to 6B, bootstrap keys, and kill nodes during two key rotations",
        time: Duration::from_secs(30),
        steps: upgrade_to_6b,
    },
    Scenario {
        name: "rollout",
        about: "The same, continued to 6F through both encryption cutovers",
        time: Duration::from_secs(40),
        steps: full_rollout,
    },
];

impl Scenario {
    /// The size of the cluster.
    pub const NODES: u16 = 3;
    /// The release that all nodes start on.
    pub const FIRST_RELEASE: Release = Release::R6A;

    /// Returns the scenario with this name.
    pub fn named(name: &str) -> Option<&'static Scenario> {
        SCENARIOS.iter().find(|scenario| scenario.name == name)
    }

    /// Returns the schedule for a seed, spread over `time`, which must be at least [`Scenario::time`].
    pub fn schedule(&self, seed: u64, time: Duration) -> Vec<PlannedFault> {
        let mut script = Script {
            rng: SeededRng::new(*b"keyquake scenario........ script", seed),
            now: 1000,
            entries: Vec::new(),
        };
        (self.steps)(&mut script);
        // The last part of the run has no steps. It absorbs delays, and lets clients write under the final keys.
        let available = time.as_millis() * 4 / 5;
        for entry in &mut script.entries {
            if entry.when.is_none() {
                let scaled = entry.at.as_millis() * available / u128::from(script.now);
                entry.at = Duration::from_millis(scaled as u64 / 10 * 10);
            }
        }
        script.entries
    }
}

fn upgrade_to_6b(script: &mut Script) {
    let order = script.node_order();
    let (upgraded, last) = (&order[..2], order[2]);
    let upgrade = Roll {
        flags: FlagChange {
            encryption: Some(Switch::On),
            ..FlagChange::default()
        },
        ..to_release(Release::R6B)
    };
    for &node in upgraded {
        script.roll(node, &upgrade);
    }

    let toggled = script.pick(upgraded);
    script.roll(toggled, &with_flag(Switch::Off));
    script.roll(toggled, &with_flag(Switch::On));

    // A 6A leader would reject the bootstrap. As a follower, the 6A node halts when it applies the entry.
    let proposer = script.pick(upgraded);
    script.transfer(proposer);
    script.call(Call::Bootstrap);
    script.roll(last, &upgrade);

    // The `follower` target is the node after the leader. This choice of leaders makes the two kills hit different
    // nodes, so the second kill takes effect even on a build where the first node fails to restart.
    let leader = script.pick(&order);
    script.transfer(leader);
    script.kill_during_rotation(Target::Leader);
    script.transfer((leader + 1) % Scenario::NODES);
    script.kill_during_rotation(Target::Follower);
}

fn full_rollout(script: &mut Script) {
    upgrade_to_6b(script);
    script.roll_all(Release::R6C);
    script.roll_all(Release::R6D);
    script.call(Call::EnableStorageEnvelope);
    script.roll_all(Release::R6E);
    script.call(Call::EnableRaftEnvelope);
    script.roll_all(Release::R6F);
}

fn to_release(release: Release) -> Roll {
    Roll {
        release: Some(release.to_string()),
        ..Roll::default()
    }
}

fn with_flag(flag: Switch) -> Roll {
    Roll {
        flags: FlagChange {
            flag: Some(flag),
            ..FlagChange::default()
        },
        ..Roll::default()
    }
}

/// A schedule under construction.
struct Script {
    rng: SeededRng,
    /// The time of the next step in milliseconds, before the schedule is scaled to the length of the run.
    now: u64,
    entries: Vec<PlannedFault>,
}

impl Script {
    fn node_order(&mut self) -> Vec<u16> {
        self.rng.shuffled(&Vec::from_iter(0..Scenario::NODES))
    }

    fn pick(&mut self, nodes: &[u16]) -> u16 {
        nodes[self.rng.below(nodes.len() as u64) as usize]
    }

    /// Returns the start time of the next step, and reserves `gap` for it.
    fn slot(&mut self, gap: u64) -> u64 {
        let start = self.now + self.rng.below(JITTER);
        self.now += gap;
        start
    }

    fn roll(&mut self, node: u16, roll: &Roll) {
        let at = self.slot(AFTER_ROLL);
        let target = Target::Nodes(vec![node]);
        self.entries.push(planned(at, &ROLL, target, roll));
    }

    /// Upgrades the nodes in separate steps, so that the cluster serves clients for a while with each mix of releases.
    fn roll_all(&mut self, release: Release) {
        for node in self.node_order() {
            self.roll(node, &to_release(release));
        }
    }

    fn transfer(&mut self, node: u16) {
        let at = self.slot(AFTER_TRANSFER);
        let target = Target::Nodes(vec![node]);
        self.entries
            .push(planned(at, &TRANSFER, target, &Table::new()));
    }

    fn call(&mut self, call: Call) {
        self.call_with_gap(call, AFTER_CALL);
    }

    fn call_with_gap(&mut self, call: Call, gap: u64) {
        let at = self.slot(gap);
        let request = CallRequest::once(call);
        self.entries
            .push(planned(at, &ADMIN, Target::Leader, &request));
    }

    fn kill_during_rotation(&mut self, target: Target) {
        let call = Call::RotateStorage;
        self.call_with_gap(call, AFTER_KILL);
        let downtime = self.rng.between(DOWNTIME);
        self.entries.push(PlannedFault {
            // A delay below 1 ms does not use the timer, so the trigger fires even if the response is fast.
            at: Duration::from_micros(500 + 100 * self.rng.below(5)),
            when: Some(When {
                trigger: Trigger::During(call.as_str().to_owned()),
                within: None,
            }),
            ..PlannedFault::held(0, downtime, &KILL, target)
        });
    }
}
