//! Generates faults and steps for a cluster with several Raft groups: faults on the leaders of the other groups, and
//! operator steps.

use std::time::Duration;

use keyquake_nemesis::generate::{FAULT_GAP, generate, last_heal};
use keyquake_nemesis::{FaultKind, PlannedFault, SeededRng, Target};
use keyquake_operator::{ADMIN, Call, CallRequest, SPLIT, TRANSFER, planned};
use keyquake_systems::{SLOTS, slot_prefix};
use toml::Table;

use crate::{ClusterPlan, Encryption};

const KEY: [u8; 32] = *b"faults and steps of raft groups ";
/// How long before a fault an operator step is scheduled, so that the fault hits shortly after the step takes effect.
const BEFORE_FAULT: Duration = Duration::from_millis(300);
/// The interval between steps in a run without faults.
const STEP_EVERY: Duration = Duration::from_millis(2 * FAULT_GAP.1);
/// The characters that follow the slot prefix in the names of the workloads' keys. Key ranges are split at these
/// characters.
const KINDS: &str = "abcdehlrstz";

/// Generates one fault after another, spread over the cluster's groups.
pub fn consecutive_faults(
    seed: u64,
    time: Duration,
    cluster: &ClusterPlan,
    enabled: &[&'static FaultKind],
) -> Vec<PlannedFault> {
    let mut faults = generate(seed, time, cluster.nodes, enabled);
    aim_at_groups(&mut faults, cluster.groups, seed);
    faults
}

/// Redirects each fault that targets the leader of group 1 to the leader of a random group.
pub fn aim_at_groups(faults: &mut [PlannedFault], groups: u16, seed: u64) {
    let mut rng = SeededRng::new(KEY, seed);
    for fault in faults.iter_mut().filter(|one| one.target == Target::Leader) {
        match rng.below(groups.into()) as u16 + 1 {
            1 => {}
            group => fault.target = Target::LeaderOf(group),
        }
    }
}

/// Returns when to run the operator step that accompanies a fault. The step normally runs just before the fault. With a
/// KMS fault, it runs during the fault, because the fault would otherwise not affect it.
fn step_time(fault: &PlannedFault) -> Duration {
    if fault.kind.needs_kms {
        fault.at + fault.hold / 4
    } else {
        fault.at - BEFORE_FAULT
    }
}

/// Inserts one operator step for each fault. The step splits a key range, transfers the leadership of a group, or
/// changes the storage key.
pub fn with_steps(
    faults: Vec<PlannedFault>,
    cluster: &ClusterPlan,
    without: &[Call],
    (seed, time): (u64, Duration),
) -> Vec<PlannedFault> {
    let mut rng = SeededRng::new(KEY, !seed);
    let mut times = Vec::from_iter(faults.iter().map(step_time));
    if faults.is_empty() {
        let end = Duration::from_millis(last_heal(time));
        let all = (1..).map(|number| STEP_EVERY * number - STEP_EVERY / 2);
        times.extend(all.take_while(|at| *at <= end));
    }
    let keys = (0..SLOTS)
        .map(slot_prefix)
        .flat_map(|slot| KINDS.chars().map(move |kind| format!("{slot}{kind}")));
    let mut keys = rng.shuffled(&Vec::from_iter(keys));
    let mut level = cluster.encryption;
    let mut schedule = faults;
    for at in times {
        let call = match level {
            Encryption::Off => None,
            Encryption::Keys => Some(Call::EnableStorageEnvelope),
            _ => Some(Call::RotateStorage),
        };
        let call = call.filter(|call| !without.contains(call));
        // Enable storage encryption in the first step, so that clients still write values afterwards.
        let is_turn = level == Encryption::Keys || rng.once_in(3);
        let step = if let Some(call) = call.filter(|_| is_turn) {
            level = Encryption::Storage;
            planned(0, &ADMIN, Target::Leader, &CallRequest::once(call))
        } else if cluster.nodes > 1 && (keys.is_empty() || rng.once_in(2)) {
            let group = 2 + rng.below(u64::from(cluster.groups) - 1) as i64;
            let group = Table::from_iter([("group".to_owned(), group.into())]);
            planned(0, &TRANSFER, Target::Follower, &group)
        } else if let Some(key) = keys.pop() {
            let key = Table::from_iter([("key".to_owned(), key.into())]);
            planned(0, &SPLIT, Target::Leader, &key)
        } else {
            continue;
        };
        schedule.push(PlannedFault { at, ..step });
    }
    schedule.sort_by_key(|planned| planned.at);
    schedule
}
