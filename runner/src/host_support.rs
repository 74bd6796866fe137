//! Whether this host can inject the faults of a plan that runs on processes.

use anyhow::anyhow;
use keyquake_cluster::{Groups, check_clocks, check_devices};
use keyquake_plan::Plan;

/// Returns an error that names the missing device or permission, if there is one.
pub fn check(plan: &Plan) -> anyhow::Result<()> {
    if plan.needs_switch() {
        check_devices().map_err(|error| anyhow!(
            "the plan impairs links, which needs a packet switch: {error}; run as root, or let this user read and write \
             the device (`modprobe tun` makes it), or leave network-degraded and network-hold out"
        ))?;
    }
    if plan.needs_groups() {
        Groups::possible().map_err(|error| anyhow!(
            "the plan limits processor time or memory of nodes, which needs control groups: {error}; run as root \
             where /sys/fs/cgroup can be written to, or in containers (--runtime docker), or leave slow-cpu and memory-limit out"
        ))?;
    }
    if plan.needs_clocks() {
        check_clocks().map_err(|error| {
            anyhow!("the plan changes clocks of nodes: {error}; leave the fault clock out")
        })?;
    }
    Ok(())
}
