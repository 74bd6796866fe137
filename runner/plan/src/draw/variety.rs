//! Load, snapshots and workloads of a drawn plan. Sixteen seeds in a row have every combination of load and
//! snapshots, and eight every workload and protocol.

use std::time::Duration;

use keyquake_systems::{System, SystemName};
use keyquake_workloads::{
    APPEND, DELETION, INSERTS, LENGTH_MAX, Load, Protocol, REGISTER, WORKLOADS, WorkloadOptions,
};

const LOADS: [Load; 4] = [Load::Steady, Load::Bursts, Load::Ramp, Load::Pauses];
/// Entries between snapshots; `None` is the store's default. With a few hundred, a node that was away for some seconds gets
/// a snapshot in place of the entries that it has missed.
const SNAPSHOTS_EVERY: [Option<u64>; 4] = [None, Some(200), Some(500), Some(3_000)];
/// Shorter runs have registers and lists only: other workloads would do too little to judge.
const LONG_ENOUGH: Duration = Duration::from_secs(10);
/// Number of workloads beside registers and lists. More would starve each other.
const FURTHER: usize = 2;
/// Operations per second on registers over a second protocol: enough to see a stale value.
const SECOND_RATE: f64 = 100.0;
/// Operations per second on registers with values of up to 12 MB.
const LARGE_RATE: f64 = 20.0;
/// The longest value in bytes where disks are copied at each step: a run may keep 1 GiB of copies.
pub const LONGEST_COPIED: u64 = 1 << 20;
/// The longest value in bytes on disks that can lose their power. These are slow, and a leader that stores longer ones there
/// is taken for dead.
pub const LONGEST_SYNCED: u64 = 2 << 20;
/// Connections that hang up at once, in every second plan.
const QUITTERS: u32 = 300;

fn pick<T: Copy>(of: [T; 4], number: u64) -> T {
    of[(number % 4) as usize]
}

/// How the load changes. It is the same for all workloads, so that the whole cluster has quiet times.
pub fn load(seed: u64) -> Load {
    pick(LOADS, seed)
}

/// Entries after which nodes take a snapshot.
pub fn snapshot_every(seed: u64, system: SystemName) -> Option<u64> {
    let store = keyquake_systems::system(system);
    pick(SNAPSHOTS_EVERY, seed / 4).filter(|_| store.takes_snapshots())
}

/// Whether one fault of the run lasts long: in half of all seeds, with every load.
pub fn has_long_fault(seed: u64) -> bool {
    seed.count_ones().is_multiple_of(2)
}

/// Whether the id of the first spare shares its 16 bits with a member's. A store with keys must refuse it.
pub fn collides(seed: u64, spares: u16) -> bool {
    spares > 0 && (seed / 16).is_multiple_of(4)
}

/// Connections of this workload that hang up without waiting for an answer.
pub fn quitters(seed: u64, options: &WorkloadOptions) -> u32 {
    let is_turn = (seed / 2).is_multiple_of(2);
    match options.name == &APPEND && is_turn {
        true => QUITTERS,
        false => 0,
    }
}

/// The workloads if none is named: registers, lists, deletions, inserts and two others in turn, and for most seeds registers
/// once more, over a second protocol or with large values.
pub fn workloads(
    seed: u64,
    time: Duration,
    store: &dyn System,
    protocol: Option<Protocol>,
) -> Vec<WorkloadOptions> {
    let can = |options: &WorkloadOptions| {
        let capabilities = store.capabilities(options.protocol);
        options.check_against(capabilities).is_ok()
    };
    let all = WORKLOADS.iter().copied();
    let mut possible = Vec::from_iter(all.map(WorkloadOptions::of));
    for options in &mut possible {
        // Stores with a protocol of their own offer it in place of Redis'.
        let usual = [options.protocol, Protocol::Resp];
        let usual = usual.into_iter().find(|&protocol| {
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
    if time < LONG_ENOUGH {
        return chosen;
    }
    let basic_rate: f64 = chosen.iter().map(|options| options.rate).sum();
    let is_always_there =
        |options: &mut WorkloadOptions| [&DELETION, &INSERTS].contains(&options.name);
    chosen.extend(others.extract_if(.., is_always_there));
    let first = (seed % 1_000) as usize * FURTHER;
    let turns = first..first + FURTHER.min(others.len());
    chosen.extend(turns.map(|turn| others[turn % others.len()].clone()));
    let second = Protocol::ALL.iter().map(|&protocol| WorkloadOptions {
        protocol,
        rate: SECOND_RATE,
        ..WorkloadOptions::of(&REGISTER)
    });
    let second = second.filter(|options| options.protocol != Protocol::Resp);
    let mut second: Vec<_> = second.filter(can).collect();
    second.push(WorkloadOptions {
        large_values: true,
        rate: LARGE_RATE,
        ..WorkloadOptions::of(&REGISTER)
    });
    // Only values that are uploaded in several parts may be longer.
    let in_parts = WorkloadOptions {
        protocol: Protocol::S3,
        large_values: true,
        longest_value: LENGTH_MAX,
        rate: LARGE_RATE,
        ..WorkloadOptions::of(&REGISTER)
    };
    second.extend(Some(in_parts).filter(can));
    second.retain(|_| protocol.is_none());
    // One turn more than there are choices: that plan has no second register workload.
    let turn = (seed % (second.len() as u64 + 1)) as usize;
    chosen.extend(second.get(turn).cloned());
    // Registers and lists alone set the total rate, so that small machines can run all workloads too.
    let rate = |of: &[WorkloadOptions]| of.iter().map(|options| options.rate).sum::<f64>();
    let share = basic_rate / rate(&chosen);
    for options in &mut chosen {
        options.rate = (options.rate * share).ceil();
    }
    chosen
}
