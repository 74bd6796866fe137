//! `disk-error`: injects failed reads, writes and syncs, short writes, or syncs that silently do nothing.

use keyquake_cluster::{DiskFailure, FailureKind};
use toml::{Table, Value};

use super::down::is_disk_failure_exit;
use super::failing_disk::{self, FailingDisks};
use crate::fault::{Fault, ResolvedTarget};
use crate::kind::{FaultKind, Field};

/// The values of the field `error`.
const ERRORS: [(&str, FailureKind); 6] = [
    ("sync-fails", FailureKind::SyncFails),
    ("write-fails", FailureKind::WriteFails),
    ("read-fails", FailureKind::ReadFails),
    ("no-space", FailureKind::NoSpace),
    ("short-write", FailureKind::ShortWrite),
    ("sync-lies", FailureKind::SyncLies),
];

pub static DISK_ERROR: FaultKind = FaultKind {
    name: "disk-error",
    does: "injects the disk error `error` on a node: `sync-fails` (the default), `write-fails` or `read-fails` (EIO), \
         `no-space` (ENOSPC), `short-write` (only half of the data is written) or `sync-lies` (nothing is synced); \
         `file` limits it to paths with that suffix, and `times` limits how often it occurs; on healing, the disk \
         works again, and the node is restarted if it has exited or no longer serves requests",
    needs: failing_disk::NEEDS,
    proves: "the node encountered the error at least once; after healing, the disk works and the node serves requests",
    needs_power: true,
    explains: is_disk_failure_exit,
    // Random plans never use `read-fails`, because the node might not read during the fault. They never use `sync-lies`
    // either, because a store is entitled to assume that a successful sync is durable.
    draw_details: |rng, _| {
        let errors = ["sync-fails", "write-fails", "no-space", "short-write"];
        let error = errors[rng.below(errors.len() as u64) as usize];
        Table::from_iter([("error".to_owned(), Value::from(error))])
    },
    fields: &[
        Field::of::<String>("error"),
        Field::of::<String>("file"),
        Field::of::<u32>("times"),
    ],
    describe: |details| {
        let DiskFailure { kind, file, times } = failure(details)?;
        let times = times.map_or_else(String::new, |times| format!(", {times} times at most"));
        Ok(format!("{kind} in {file}{times}"))
    },
    ..FaultKind::HELD
};

pub(super) fn make(resolved: ResolvedTarget<'_>) -> Box<dyn Fault> {
    Box::new(FailingDisks {
        nodes: resolved.nodes,
        // The plan has been validated, so its fields parse.
        failure: failure(resolved.details).unwrap_or(DiskFailure {
            kind: FailureKind::SyncFails,
            file: "*".to_owned(),
            times: None,
        }),
    })
}

fn failure(details: &Table) -> Result<DiskFailure, String> {
    let error = details
        .get("error")
        .and_then(Value::as_str)
        .unwrap_or(ERRORS[0].0);
    let found = ERRORS.iter().find(|(name, _)| *name == error);
    let (_, kind) = found.ok_or_else(|| {
        let all = ERRORS.map(|(name, _)| name).join(", ");
        format!("unknown disk error `{error}`; expected one of {all}")
    })?;
    let times = details.get("times").and_then(Value::as_integer);
    if times == Some(0) {
        return Err("`times` must be at least 1".to_owned());
    }
    Ok(DiskFailure {
        kind: *kind,
        file: failing_disk::file(details),
        times: times.and_then(|times| u32::try_from(times).ok()),
    })
}
