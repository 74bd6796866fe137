//! The built-in scenarios: fixed sequences of steps whose targets and timing depend on a seed.
//!
//! The rollout model derives the expected outcomes, except those that depend on the contents of the disks.
//! The sequences stay valid on a slow host:
//! every entry waits for the one before it, and no fault needs network namespaces, mounts or control groups.

mod store_file;

use std::time::Duration;

use keyquake_invariants::Invariant;
use keyquake_nemesis::{
    FaultKind, KILL, KMS_UNREACHABLE, PlannedFault, SeededRng, Target, Trigger, Until, When,
};
use keyquake_rollout::{Call, FlagChange, Mistake, Release, Send, Switch};
use toml::Table;

pub use self::store_file::StoreRotation;
use crate::request::{CallRequest, Roll, planned};
use crate::steps::{ADMIN, DESTROY_KEK, ROLL, ROTATE_KEK, TRANSFER};

/// The time from one step to the next, in milliseconds, before jitter is added.
const AFTER_ROLL: u64 = 1100;
const AFTER_TRANSFER: u64 = 200;
const AFTER_CALL: u64 = 1200;
const AFTER_KILL: u64 = 3000;
/// How long the other nodes may take to compact the entries that a killed node has missed.
const UNTIL_SNAPSHOT: u64 = 8000;
/// The maximum amount by which the seed shifts a step. It is less than every gap above, so steps keep their order.
const JITTER: u64 = 150;
/// The range of times for which a killed node stays down, in milliseconds.
const DOWNTIME: (u64, u64) = (700, 1300);

/// The last part of a run has no steps, so that clients write data that is encrypted with the final keys.
const TAIL: Duration = Duration::from_secs(6);

/// A named sequence of operator steps and faults.
#[derive(Debug)]
pub struct Scenario {
    /// The value of `--scenario`.
    pub name: &'static str,
    /// A one-line description for the help.
    pub about: &'static str,
    /// The default and minimum duration of the workloads.
    pub time: Duration,
    /// The release that all nodes start on.
    pub release: Release,
    /// Whether storage and Raft encryption are both enabled before the workloads start.
    pub starts_encrypted: bool,
    /// Whether the scenario ends with the steps of `rotation`, which need frequent snapshots and large values.
    pub includes_rotation: bool,
    /// The groups of invariants that a run must exercise.
    requires: &'static [&'static [Invariant]],
    steps: fn(&mut Script),
}

const HISTORY: &[Invariant] = &[
    Invariant::Lin,
    Invariant::Sser,
    Invariant::Dur,
    Invariant::Avail,
    Invariant::RolRestart,
];
const UPGRADE: &[Invariant] = &[Invariant::RolHalt, Invariant::RolRecover];
const ENCRYPTED_DATA: &[Invariant] = &[
    Invariant::Conv,
    Invariant::EncPlain,
    Invariant::EncNonce,
    Invariant::EncOpen,
    Invariant::EncBoundary,
    Invariant::EncAgree,
    Invariant::EncSidecarDurable,
    Invariant::EncEpoch,
    Invariant::EncRotate,
];
const RETIREMENT: &[Invariant] = &[
    Invariant::EncRetire,
    Invariant::RetGone,
    Invariant::RetRead,
    Invariant::RetRefuse,
    Invariant::RwrSame,
    Invariant::RwtSame,
];

/// All built-in scenarios.
pub static SCENARIOS: [Scenario; 4] = [
    Scenario {
        name: "6a-to-6b",
        about: "Upgrade from 6A to 6B, bootstrap keys, and kill nodes during two key rotations",
        time: Duration::from_secs(30),
        release: Release::R6A,
        starts_encrypted: false,
        includes_rotation: false,
        requires: &[HISTORY, UPGRADE],
        steps: upgrade_to_6b,
    },
    Scenario {
        name: "rollout",
        about: "Run 6a-to-6b, upgrade to 6F, enable storage and Raft encryption, and then run rotation",
        time: Duration::from_secs(60),
        release: Release::R6A,
        starts_encrypted: false,
        includes_rotation: true,
        requires: &[HISTORY, UPGRADE, ENCRYPTED_DATA],
        steps: full_rollout,
    },
    Scenario {
        name: "rotation",
        about: "Kill nodes during and after key rotations over encrypted data, then restart all nodes",
        // One leader must outlast the 1,000 log entries in which ENC-ROTATE still allows the old Raft key.
        time: Duration::from_secs(40),
        release: Release::R6F,
        starts_encrypted: true,
        includes_rotation: true,
        requires: &[HISTORY, ENCRYPTED_DATA],
        steps: rotation,
    },
    Scenario {
        name: "key-lifecycle",
        about: "Rotate, rewrite, retire and rewrap keys on release 9; with --kms, also replace the KEK",
        time: Duration::from_secs(30),
        release: Release::R9,
        starts_encrypted: true,
        includes_rotation: false,
        requires: &[HISTORY, ENCRYPTED_DATA, RETIREMENT],
        steps: key_lifecycle,
    },
];

impl Scenario {
    /// The size of the cluster.
    pub const NODES: u16 = 3;

    /// Returns the scenario with this name.
    pub fn named(name: &str) -> Option<&'static Scenario> {
        SCENARIOS.iter().find(|scenario| scenario.name == name)
    }

    /// Returns the IDs of the invariants that a run must exercise.
    pub fn required(&self) -> Vec<String> {
        let invariants = self.requires.iter().copied().flatten();
        invariants.map(|one| one.as_str().to_owned()).collect()
    }

    /// Returns the schedule for a seed, spread over `time`, which must be at least [`Scenario::time`].
    pub fn schedule(&self, seed: u64, time: Duration, has_kms: bool) -> Vec<PlannedFault> {
        let mut script = Script::new(seed, has_kms);
        (self.steps)(&mut script);
        script.spread_over(time)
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

    let leader = script.pick(&order);
    script.transfer(leader);
    script.kill_applying(Call::RotateStorage, Target::Leader);
    script.transfer(next(leader));
    script.kill_during(Call::RotateStorage, Target::Follower);
}

/// Returns the node that the target `follower` resolves to if `node` leads.
///
/// If leadership moves there after the leader was killed, a kill of the follower hits a third node. It then takes
/// effect even if the first node failed to restart.
fn next(node: u16) -> u16 {
    (node + 1) % Scenario::NODES
}

fn full_rollout(script: &mut Script) {
    upgrade_to_6b(script);
    script.roll_all(Release::R6C);
    script.roll_all(Release::R6D);
    script.call(Call::EnableStorageEnvelope);
    script.roll_all(Release::R6E);
    script.call(Call::EnableRaftEnvelope);
    script.roll_all(Release::R6F);
    rotation(script);
}

fn rotation(script: &mut Script) {
    // Give the clients time to write data that is encrypted with the current keys.
    script.now += 2000;
    let calls = script
        .rng
        .shuffled(&[Call::RotateStorage, Call::RotateRaft]);
    let first = script.node_order()[0];
    script.transfer(first);
    script.kill_applying(calls[0], Target::Leader);
    script.transfer(next(first));
    script.kill_applying(calls[1], Target::Follower);

    // The node misses two more rotations, so it gets those keys from the snapshot. It then has to use them as leader.
    let at = script.slot(AFTER_TRANSFER * 2);
    script.entries.push(PlannedFault {
        until: Some(Until::Snapshot),
        ..PlannedFault::held(at, UNTIL_SNAPSHOT, &KILL, Target::Nodes(vec![first]))
    });
    for &call in &calls {
        script.call_with_gap(call, AFTER_TRANSFER);
    }
    script.now = at + UNTIL_SNAPSHOT + AFTER_TRANSFER;
    script.transfer(first);

    // The killed leader never responded to its request, so a client may still retry it.
    let retry = CallRequest {
        send: Send::Older,
        ..CallRequest::once(calls[0])
    };
    script.send(&retry, AFTER_CALL);

    // Restart every node. The final reads cover every key, because the append workload never overwrites a value.
    script.roll_all(Release::R6F);
}

fn key_lifecycle(script: &mut Script) {
    const ACCEPTED: &str = "accepted";
    // Give the clients time to write data that is encrypted with the initial keys.
    script.now += 1000;
    script.call(Call::RotateStorage);
    script.call(Call::RotateRaft);
    script.call_expecting(Call::RetireDek, "refused key-in-use");
    script.kill_during(Call::Rewrite, Target::Follower);
    script.call_expecting(Call::Rewrite, ACCEPTED);
    script.call_expecting(Call::RetireDek, ACCEPTED);
    script.call_expecting(Call::RetireRaftDek, ACCEPTED);
    let mistake = Some(Mistake::ActiveKey);
    script.send(
        &CallRequest {
            mistake,
            ..CallRequest::once(Call::RetireDek)
        },
        AFTER_CALL,
    );
    if script.has_kms {
        let at = script.slot(AFTER_TRANSFER * 2);
        script.entries.push(PlannedFault::held(
            at,
            AFTER_CALL,
            &KMS_UNREACHABLE,
            Target::Follower,
        ));
        script.call_with_gap(Call::RotateStorage, AFTER_KILL);
        script.kek_step(&ROTATE_KEK);
    }
    script.call_expecting(Call::RewrapDeks, ACCEPTED);
    if script.has_kms {
        script.call_expecting(Call::Rewrite, ACCEPTED);
        script.kek_step(&DESTROY_KEK);
    }
    script.roll_all(Release::R9);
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
    has_kms: bool,
    entries: Vec<PlannedFault>,
}

impl Script {
    fn new(seed: u64, has_kms: bool) -> Script {
        Script {
            rng: SeededRng::new(*b"keyquake scenario........ script", seed),
            now: 1000,
            has_kms,
            entries: Vec::new(),
        }
    }

    fn spread_over(mut self, time: Duration) -> Vec<PlannedFault> {
        let available = time.saturating_sub(TAIL).as_millis();
        let scaled = |time: Duration| {
            let millis = time.as_millis() * available / u128::from(self.now);
            Duration::from_millis(millis as u64 / 10 * 10)
        };
        for entry in &mut self.entries {
            if entry.when.is_none() {
                entry.at = scaled(entry.at);
            }
            if entry.until.is_some() {
                entry.hold = scaled(entry.hold);
            }
        }
        self.entries
    }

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
        self.send(&CallRequest::once(call), gap);
    }

    fn send(&mut self, request: &CallRequest, gap: u64) -> &mut PlannedFault {
        let at = self.slot(gap);
        self.entries
            .push_mut(planned(at, &ADMIN, Target::Leader, request))
    }

    fn call_expecting(&mut self, call: Call, outcome: &str) {
        let entry = self.send(&CallRequest::once(call), AFTER_CALL);
        entry.details.insert("expect".to_owned(), outcome.into());
    }

    fn kek_step(&mut self, kind: &'static FaultKind) {
        let at = self.slot(AFTER_TRANSFER * 2);
        self.entries
            .push(planned(at, kind, Target::Leader, &Table::new()));
    }

    /// Kills a node just after the call was sent, which is usually before the commit.
    fn kill_during(&mut self, call: Call, target: Target) {
        // For a delay below 1 ms, the trigger blocks instead of using tokio's timer, so it fires even if the response
        // arrives quickly.
        let delay = Duration::from_micros(500 + 100 * self.rng.below(5));
        self.kill(call, target, Trigger::During(call.to_string()))
            .at = delay;
    }

    /// Kills a node between the commit of the call and the node's sidecar write.
    fn kill_applying(&mut self, call: Call, target: Target) {
        self.kill(call, target, Trigger::Applying(call.as_str()));
    }

    fn kill(&mut self, call: Call, target: Target, trigger: Trigger) -> &mut PlannedFault {
        self.call_with_gap(call, AFTER_KILL);
        self.kill_when(trigger, target)
    }

    fn kill_when(&mut self, trigger: Trigger, target: Target) -> &mut PlannedFault {
        let downtime = self.rng.between(DOWNTIME);
        self.entries.push_mut(PlannedFault {
            when: Some(When {
                trigger,
                within: None,
            }),
            ..PlannedFault::held(0, downtime, &KILL, target)
        })
    }
}
