//! Checks whether this host can inject the faults of a plan whose nodes run as processes.

use anyhow::anyhow;
use keyquake_cluster::{Groups, check_clocks, check_devices};
use keyquake_plan::Plan;

/// Returns an error that names the missing device or permission, if there is one.
pub fn check(plan: &Plan) -> anyhow::Result<()> {
    if plan.needs_switch() {
        check_devices().map_err(|error| anyhow!(
            "the plan degrades network links, which requires a packet switch: {error}; run as root, give this user \
             read and write access to the device (`modprobe tun` creates it), or remove network-degraded and \
             network-hold from the plan"
        ))?;
    }
    if plan.needs_groups() {
        Groups::possible().map_err(|error| anyhow!(
            "the plan limits the CPU time or memory of nodes, which requires control groups: {error}; run as root \
             with a writable /sys/fs/cgroup, use containers (--runtime docker), or remove slow-cpu and \
             memory-limit from the plan"
        ))?;
    }
    if plan.needs_clocks() {
        check_clocks().map_err(|error| {
            anyhow!("clock faults are unavailable: {error}; remove the `clock` fault from the plan")
        })?;
    }
    Ok(())
}
