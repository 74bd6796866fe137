//! Helpers for nodes that a fault has taken down. These nodes must stay down during the fault, and are restarted
//! together.

use futures_util::future::join_all;
use keyquake_cluster::{Ending, NodeStatus};

use super::{ensure_serving, join};
use crate::fault::Context;

const SIGABRT: i32 = 6;
const SIGBUS: i32 = 7;
pub(super) const SIGKILL: i32 = 9;
const SIGTERM: i32 = 15;

/// Checks whether this exit status is consistent with SIGKILL. An unknown exit status is accepted too.
pub(super) fn is_killed(exit_status: Ending) -> bool {
    matches!(exit_status, Ending::Signal(SIGKILL) | Ending::Unknown)
}

/// Checks whether this exit status is acceptable after a disk failure. The store may exit with any code or abort with a
/// signal, or keyquake may kill it because it no longer serves requests.
pub(super) fn is_disk_failure_exit(exit_status: Ending) -> bool {
    match exit_status {
        Ending::Code(_) => true,
        Ending::Signal(SIGABRT | SIGBUS) => true,
        exit_status => is_killed(exit_status),
    }
}

/// Checks whether this exit status is consistent with SIGTERM followed, if necessary, by SIGKILL. Stores differ in
/// their exit code after SIGTERM: NATS 2.10 exits with 1, and a JVM with 143.
pub fn is_shutdown_exit(exit_status: Ending) -> bool {
    matches!(exit_status, Ending::Signal(SIGTERM) | Ending::Code(_)) || is_killed(exit_status)
}

/// Checks that a node is still down with this exit status, and has not been up since.
pub(super) fn is_down(
    context: &Context<'_>,
    node: u16,
    exit_status: Ending,
) -> Result<String, String> {
    let name = context.cluster.id(node);
    match context.cluster.status(node) {
        NodeStatus::Exited(seen) if seen == exit_status => Ok(format!("{name} is down")),
        status => Err(format!("{name} should be down (node status: {status})")),
    }
}

/// Concurrently starts all nodes that are down, and waits until each serves requests. Starting them one at a time could
/// time out, because a node may need a majority to be up before it serves requests.
pub(super) async fn ensure_all_serving(
    context: &Context<'_>,
    nodes: &[u16],
) -> Result<String, String> {
    join(join_all(nodes.iter().map(|&node| ensure_serving(context, node))).await)
}
