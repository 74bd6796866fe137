//! `disk-slow`: makes syncs slow, or makes them hang.

use std::time::Duration;

use keyquake_cluster::{DiskFailure, Ending, FailureKind};
use toml::Table;

use super::down::SIGKILL;
use super::failing_disk::{self, FailingDisks};
use crate::fault::{Fault, ResolvedTarget};
use crate::kind::{FaultKind, Field};
use crate::seconds::Seconds;

/// The default delay of a sync.
const DELAY: Duration = Duration::from_millis(200);

pub static DISK_SLOW: FaultKind = FaultKind {
    name: "disk-slow",
    does: "delays each sync on a node's disk by `delay` (200 ms by default), for paths that end with `file`; if \
        `delay` is longer than the fault's duration, the disk hangs until the fault is healed",
    needs: failing_disk::NEEDS,
    proves: "at least one sync of the node was delayed; after healing, the disk works and the node serves requests",
    needs_power: true,
    // A slow disk never terminates a process, so the only expected exit is the SIGKILL that keyquake sends to restart a
    // node that has closed its ports.
    explains: |ending| ending == Ending::Signal(SIGKILL),
    fields: &[Field::of::<Seconds>("delay"), Field::of::<String>("file")],
    describe: |details| {
        let DiskFailure { kind, file, .. } = failure(details)?;
        Ok(format!("{kind} in {file}"))
    },
    ..FaultKind::HELD
};

pub(super) fn make(resolved: ResolvedTarget<'_>) -> Box<dyn Fault> {
    Box::new(FailingDisks {
        nodes: resolved.nodes,
        // The plan has been validated, so its fields parse.
        failure: failure(resolved.details).unwrap_or(DiskFailure {
            kind: FailureKind::SlowSync(DELAY),
            file: "*".to_owned(),
            times: None,
        }),
    })
}

fn failure(details: &Table) -> Result<DiskFailure, String> {
    let delay = match details.get("delay") {
        None => DELAY,
        Some(delay) => {
            let Seconds(delay) = delay.clone().try_into().map_err(|e| e.to_string())?;
            delay
        }
    };
    if delay.is_zero() {
        return Err("`delay` must be greater than zero".to_owned());
    }
    Ok(DiskFailure {
        kind: FailureKind::SlowSync(delay),
        file: failing_disk::file(details),
        times: None,
    })
}

#[cfg(test)]
mod tests {
    use super::super::{DISK_ERROR, FULL_DISK};
    use super::*;

    /// keyquake kills a node that no longer serves requests after a disk failure. That exit is not a bug in the store.
    #[test]
    fn disk_faults_explain_sigkill() {
        for kind in [&DISK_SLOW, &DISK_ERROR, &FULL_DISK] {
            assert!((kind.explains)(Ending::Signal(SIGKILL)), "{kind}");
        }
        assert!(!(DISK_SLOW.explains)(Ending::Code(1)));
        assert!(!(DISK_SLOW.explains)(Ending::OutOfMemory));
        assert!(!DISK_SLOW.may_terminate_nodes());
    }
}
