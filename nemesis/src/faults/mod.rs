//! The faults, one per file. Each file describes a fault, injects it, verifies its effect, heals it, and verifies that
//! it was healed.
//!
//! None of these faults creates anything that outlives keyquake. Each node is recorded on startup in the heal journal
//! (the list of resources to clean up if keyquake is killed), and even a paused process can be killed. Cut links
//! disappear with their namespaces. A fault that creates anything else, such as a mount or a cgroup, first records how
//! to remove it.

mod bit_flip;
mod clock;
mod clock_change;
mod crash_loop;
mod damaged_file;
mod disk_error;
mod disk_slow;
mod down;
mod failing_disk;
mod file_damage;
mod full_disk;
mod kill;
mod kms;
mod links;
mod memory_limit;
mod network;
mod partition_halves;
mod partition_majority_ring;
mod partition_one;
mod partition_one_way;
mod pause;
mod pause_loop;
mod power_loss;
mod repeat;
mod restart;
mod slow_cpu;

use std::time::{Duration, Instant};

use crate::fault::{Context, Fault, HEAL_WITHIN, ResolvedTarget};
use crate::kind::FaultKind;

pub use bit_flip::BIT_FLIP;
pub use clock::{CLOCK, planned_clock_change};
pub use crash_loop::CRASH_LOOP;
pub use disk_error::DISK_ERROR;
pub use disk_slow::DISK_SLOW;
pub use down::is_shutdown_exit;
pub use file_damage::FILE_DAMAGE;
pub use full_disk::FULL_DISK;
pub use kill::KILL;
pub use kms::{KMS_DENIED, KMS_SLOW, KMS_UNREACHABLE};
pub use memory_limit::MEMORY_LIMIT;
pub use network::{
    NETWORK_DEGRADED, NETWORK_HOLD, check_port, hits_clients, impairments, is_lossy, port_of,
    proxied_port,
};
pub use partition_halves::PARTITION_HALVES;
pub use partition_majority_ring::PARTITION_MAJORITY_RING;
pub use partition_one::PARTITION_ONE;
pub use partition_one_way::PARTITION_ONE_WAY;
pub use pause::PAUSE;
pub use pause_loop::PAUSE_LOOP;
pub use power_loss::POWER_LOSS;
pub use restart::RESTART;
pub use slow_cpu::SLOW_CPU;

/// The constructor of a fault, given its resolved target.
type Make = fn(ResolvedTarget<'_>) -> Box<dyn Fault>;

/// Every fault with its constructor. Generated schedules depend on this order, so add new faults at the end.
const MAKERS: &[(&FaultKind, Make)] = &[
    (&KILL, kill::make),
    (&PAUSE, pause::make),
    (&PARTITION_ONE, partition_one::make),
    (&PARTITION_HALVES, partition_halves::make),
    (&PARTITION_MAJORITY_RING, partition_majority_ring::make),
    (&PARTITION_ONE_WAY, partition_one_way::make),
    (&RESTART, restart::make),
    (&CRASH_LOOP, crash_loop::make),
    (&SLOW_CPU, slow_cpu::make),
    (&MEMORY_LIMIT, memory_limit::make),
    (&FULL_DISK, full_disk::make),
    (&PAUSE_LOOP, pause_loop::make),
    (&POWER_LOSS, power_loss::make),
    (&DISK_ERROR, disk_error::make),
    (&DISK_SLOW, disk_slow::make),
    (&BIT_FLIP, bit_flip::make),
    (&CLOCK, clock::make),
    (&NETWORK_DEGRADED, network::degraded),
    (&NETWORK_HOLD, network::hold),
    (&FILE_DAMAGE, file_damage::make),
    (&KMS_UNREACHABLE, kms::unreachable),
    (&KMS_SLOW, kms::slow),
    (&KMS_DENIED, kms::denied),
];

/// Every fault, in the order that generated schedules depend on.
pub static FAULTS: [&FaultKind; MAKERS.len()] = FaultKind::listed(MAKERS);

/// Returns the constructor for this kind, or `None` for a step, which the supervisor creates.
pub(crate) fn maker(kind: &FaultKind) -> Option<Make> {
    let found = MAKERS.iter().find(|(known, _)| *known == kind);
    found.map(|(_, make)| *make)
}

/// How long a node may take to shut down before it is killed.
pub const GRACE: Duration = Duration::from_secs(5);

/// Starts a node if it is down, and waits until it serves requests or, if it is expected to, exits. A node with a
/// damaged file is allowed to fail.
pub async fn ensure_serving(context: &Context<'_>, node: u16) -> Result<String, String> {
    ensure_serving_within(context, node, HEAL_WITHIN).await
}

/// Like [`ensure_serving`], but with a custom timeout for a node that is already up.
async fn ensure_serving_within(
    context: &Context<'_>,
    node: u16,
    timeout: Duration,
) -> Result<String, String> {
    if context.active.is_damaged(node) {
        return file_damage::serve_or_stop(context, node).await;
    }
    let started = Instant::now();
    let name = context.cluster.id(node);
    let status = context.cluster.status(node);
    if !status.is_up() {
        return context.supervisor.start_again(context, node).await;
    }
    let how = format!("{name} is {status}");
    let ready = context.serves(node, started + timeout).await;
    ready.map_err(|error| format!("{how}, but is not serving requests: {error}"))?;
    match context.cluster.status(node) {
        status if status.is_up() => Ok(format!(
            "{how}, and was serving requests after {} ms",
            started.elapsed().as_millis()
        )),
        status => Err(format!("{how}, but then {status}")),
    }
}

/// Joins the evidence of several nodes. The result is an error if any part is an error.
pub fn join(seen: Vec<Result<String, String>>) -> Result<String, String> {
    let failed = seen.iter().any(Result::is_err);
    let texts = seen.into_iter().map(|one| one.unwrap_or_else(|text| text));
    let text = texts.collect::<Vec<_>>().join("; ");
    if failed { Err(text) } else { Ok(text) }
}
