//! Chooses the load, snapshot interval and workloads of a generated plan. Sixteen consecutive seeds cover every
//! combination of load and snapshot interval, and eight cover every workload and protocol.

use std::time::Duration;

use keyquake_systems::StoreFacts;
use keyquake_workloads::{
    APPEND, COMMANDS, DELETION, EXPIRY, INSERTS, LENGTH_MAX, Load, Protocol, QUEUE, REGISTER,
    WORKLOADS, WorkloadOptions,
};

const LOADS: [Load; 4] = [Load::Steady, Load::Bursts, Load::Ramp, Load::Pauses];
/// The choices for the number of entries between snapshots, where `None` is the store's default. With an interval of a
/// few hundred entries, a node that was down for a few seconds receives a snapshot instead of the entries that it
/// missed.
const SNAPSHOTS_EVERY: [Option<u64>; 4] = [None, Some(200), Some(500), Some(3_000)];
/// Runs shorter than this use only the register and list workloads. The others would complete too few operations to
/// check.
const LONG_ENOUGH: Duration = Duration::from_secs(10);
/// How many workloads the seed selects in addition to those that every plan has. With more of them, the workloads would
/// starve each other.
const FURTHER: usize = 2;
/// The operations per second of the register workload that uses a second protocol. This is enough to observe a stale
/// value.
const SECOND_RATE: f64 = 100.0;
/// The operations per second of each workload if all protocols are in use.
const LIGHT_RATE: f64 = 25.0;
/// The operations per second on registers with values of up to 12 MB.
pub const LARGE_RATE: f64 = 20.0;
/// The maximum value size in bytes for plans that copy much of the nodes' disks as evidence after each fault or step.
/// A run may keep only 1 GiB of copies.
pub const LONGEST_COPIED: u64 = 1 << 20;
/// The maximum value size in bytes on disks that can lose power, and on links that pass through the packet switch. Both
/// are slow, so larger values would stall a correct store.
pub const LONGEST_SLOW: u64 = 2 << 20;
/// The number of client connections that are closed without waiting for a response. Half of all plans have such
/// connections.
const QUITTERS: u32 = 300;

/// The default workloads of a plan.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum WorkloadSet {
    /// The basic workloads, and a few others that rotate with the seed.
    Rotating,
    /// Like `Rotating`, but without a second register workload, whose large values would stall a saturated store.
    WithSmallValues,
    /// Like `Rotating`, but always with the largest values that the store supports.
    WithLargestValues,
    /// Like `Rotating`, but always with values that expire.
    WithExpiry,
    /// Every workload, with small values.
    All,
    /// A light workload over each protocol, whose clients keep sending requests to a node that does not respond.
    EachProtocol,
}

fn pick<T: Copy>(of: [T; 4], number: u64) -> T {
    of[(number % 4) as usize]
}

/// Returns the load pattern. All workloads use the same one, so that the whole cluster has idle periods.
pub fn load(seed: u64) -> Load {
    pick(LOADS, seed)
}

/// Returns the number of entries between snapshots.
pub fn snapshot_every(seed: u64, store: &StoreFacts) -> Option<u64> {
    pick(SNAPSHOTS_EVERY, seed / 4).filter(|_| store.has_bounded_log())
}

/// Checks whether the plan for this seed has one long fault. Half of all seeds do, spread over all load patterns.
pub fn has_long_fault(seed: u64) -> bool {
    seed.count_ones().is_multiple_of(2)
}

/// Checks whether the plan for this seed gives the first spare the same 16-bit node ID as a member. A cluster with
/// encryption keys must reject such a spare.
pub fn collides(seed: u64, spares: u16) -> bool {
    spares > 0 && (seed / 16).is_multiple_of(4)
}

/// Returns how many of this workload's connections disconnect without waiting for a response.
pub fn quitters(seed: u64, options: &WorkloadOptions) -> u32 {
    let is_turn = (seed / 2).is_multiple_of(2);
    if options.name == &APPEND && is_turn {
        QUITTERS
    } else {
        0
    }
}

/// Returns the default workloads: registers, lists, deletions, inserts, and two others that rotate with the seed.
/// Most seeds add a second register workload, over another protocol or with large values.
pub fn workloads(
    seed: u64,
    time: Duration,
    store: &StoreFacts,
    set: WorkloadSet,
    protocol: Option<Protocol>,
) -> Vec<WorkloadOptions> {
    let can = |options: &WorkloadOptions| {
        let capabilities = store.capabilities(options.protocol);
        options.check_against(capabilities).is_ok()
    };
    let all = WORKLOADS.iter().copied().filter(|one| *one != &COMMANDS);
    let mut possible = Vec::from_iter(all.map(WorkloadOptions::of));
    for options in &mut possible {
        // Fall back to `Protocol::Resp`, which stands for the native protocol in a store that has its own.
        let usual = [options.protocol, Protocol::Resp]
            .into_iter()
            .find(|&protocol| {
                can(&WorkloadOptions {
                    protocol,
                    ..options.clone()
                })
            });
        options.protocol = protocol.or(usual).unwrap_or(options.protocol);
    }
    possible.retain(can);
    let is_basic = |options: &WorkloadOptions| [&REGISTER, &APPEND].contains(&options.name);
    let (mut chosen, mut others): (Vec<_>, Vec<_>) = possible.into_iter().partition(is_basic);
    // If the store supports neither registers nor lists, run the workloads that it does support, at their own rates.
    if chosen.is_empty() {
        return others;
    }
    if time < LONG_ENOUGH {
        return chosen;
    }
    if set == WorkloadSet::EachProtocol {
        let protocols = Protocol::ALL
            .iter()
            .filter(|one| **one != Protocol::Resp && protocol.is_none());
        chosen.extend(protocols.filter_map(|&protocol| {
            [&REGISTER, &QUEUE]
                .map(|name| WorkloadOptions {
                    protocol,
                    ..WorkloadOptions::of(name)
                })
                .into_iter()
                .find(can)
        }));
        for options in &mut chosen {
            (options.rate, options.clients, options.patience) =
                (LIGHT_RATE, 9, Duration::from_secs(1));
        }
        return chosen;
    }
    let basic_rate: f64 = chosen.iter().map(|options| options.rate).sum();
    let is_always_there = |options: &mut WorkloadOptions| {
        [&DELETION, &INSERTS].contains(&options.name)
            || set == WorkloadSet::WithExpiry && options.name == &EXPIRY
    };
    chosen.extend(others.extract_if(.., is_always_there));
    let first = (seed % 1_000) as usize * FURTHER;
    let further = match set {
        WorkloadSet::All => others.len(),
        _ => FURTHER.min(others.len()),
    };
    let turns = first..first + further;
    chosen.extend(turns.map(|turn| others[turn % others.len()].clone()));
    let second = Protocol::ALL.iter().map(|&protocol| WorkloadOptions {
        protocol,
        rate: SECOND_RATE,
        ..WorkloadOptions::of(&REGISTER)
    });
    let mut second: Vec<_> = second
        .filter(|options| options.protocol != Protocol::Resp)
        .filter(can)
        .collect();
    second.push(WorkloadOptions {
        large_values: true,
        rate: LARGE_RATE,
        ..WorkloadOptions::of(&REGISTER)
    });
    // Values above the usual size limit can only be written as S3 multipart uploads.
    let in_parts = WorkloadOptions {
        protocol: Protocol::S3,
        large_values: true,
        longest_value: LENGTH_MAX,
        rate: LARGE_RATE,
        ..WorkloadOptions::of(&REGISTER)
    };
    second.extend(Some(in_parts).filter(can));
    second.retain(|_| protocol.is_none());
    // Cycle through the choices by seed. The cycle has one extra position, at which the plan gets no second register
    // workload.
    let turn = (seed % (second.len() as u64 + 1)) as usize;
    let second = match set {
        WorkloadSet::All | WorkloadSet::WithSmallValues => None,
        WorkloadSet::WithLargestValues => second.last(),
        _ => second.get(turn),
    };
    chosen.extend(second.cloned());
    // Scale the rates so that their total equals that of the register and list workloads alone. This lets small hosts
    // run all workloads too.
    let rate = |of: &[WorkloadOptions]| of.iter().map(|options| options.rate).sum::<f64>();
    let share = basic_rate / rate(&chosen);
    for options in &mut chosen {
        options.rate = (options.rate * share).ceil();
    }
    chosen
}

/// Checks whether a workload writes small values to registers or lists.
pub fn is_register_or_append(workload: &WorkloadOptions) -> bool {
    [&REGISTER, &APPEND].contains(&workload.name) && !workload.large_values
}
