//! Checks RWT-SAME: the rewrite job changes only the encryption of a row, and does not restore deleted versions.

use std::hash::BuildHasher;

use keyquake_invariants::{Anomaly, Invariant};
use keyquake_record::counted;
use rustc_hash::{FxBuildHasher, FxHashMap, FxHashSet};

use super::{AuditState, Basis, DiskInvariant, InvariantChecker};
use crate::disk::{Row, STAMP_BYTES, Stamps};
use crate::envelope::VALUE_HEADER_BYTES;
use crate::evidence::CallKind;
use crate::inspect::{Content, DiskSnapshot, Item, Need, Source, shown};
use crate::violation::Violations;

const ID: Invariant = Invariant::RwtSame;

pub(super) const INVARIANT: DiskInvariant = DiskInvariant {
    id: ID,
    needs: &[Need::Copies, Need::Disks, Need::Kek],
    new_checker: |known, _| {
        let mut calls = known
            .evidence()
            .into_iter()
            .flat_map(|evidence| &evidence.calls);
        Box::new(Rewrites {
            was_requested: calls.any(|call| call.kind == CallKind::Rewrite),
            ..Rewrites::default()
        })
    },
};

#[derive(Default)]
struct Rewrites {
    was_requested: bool,
    /// The first observation of each version of a row, by Raft group and row key.
    first: FxHashMap<(u64, Vec<u8>), RowContent>,
    /// The number of rows that were compared before and after they were re-encrypted with a different key.
    compared: u64,
}

#[derive(Clone, Copy)]
struct RowContent {
    /// The ID of the encryption key, or `None` for a plaintext row.
    key_id: Option<u32>,
    /// The value header without its flags.
    expiry: [u8; VALUE_HEADER_BYTES - 1],
    digest: u64,
}

impl RowContent {
    fn of(item: &Item<'_>, row: &Row) -> Option<RowContent> {
        let ([_, expiry @ ..], body) = row.value.split_first_chunk::<VALUE_HEADER_BYTES>()?;
        let digest = match &item.content {
            Content::Opened(opened) => opened.digest,
            Content::Clear { .. } if item.key_id.is_none() => FxBuildHasher.hash_one(body),
            _ => return None,
        };
        Some(RowContent {
            key_id: item.key_id,
            expiry: *expiry,
            digest,
        })
    }
}

impl Rewrites {
    /// Compares a row with its first observation. If the row has since been encrypted with a different key, returns the
    /// name of any other part that changed (`value` or `expiry`).
    fn change(&mut self, group: u64, item: &Item<'_>, row: &Row) -> Option<&'static str> {
        let now = RowContent::of(item, row)?;
        let first = *self.first.entry((group, row.key.clone())).or_insert(now);
        if first.key_id == now.key_id {
            return None;
        }
        self.compared += 1;
        let changes = [
            (first.digest != now.digest, "value"),
            (first.expiry != now.expiry, "expiry"),
        ];
        changes
            .into_iter()
            .find_map(|(differs, what)| differs.then_some(what))
    }
}

impl InvariantChecker for Rewrites {
    fn see(&mut self, disk: &DiskSnapshot<'_>, findings: &mut Violations) {
        if !self.was_requested {
            return;
        }
        let mut user_keys = FxHashSet::default();
        for item in &disk.items {
            let Source::Row(row) = item.source else {
                continue;
            };
            if let Some(what) = self.change(disk.node.group, item, row) {
                let text = format!(
                    "the {what} of {} changed when the row was encrypted with another key",
                    shown(&row.key)
                );
                findings.add_by_cause(
                    ID,
                    Anomaly::RewriteChangedRow,
                    what,
                    disk.location(item),
                    text,
                );
            }
            // A store that stamps its rows with log indexes keeps only one version of each key, so a second version
            // must be a deleted one that was restored.
            let user_key = &row.key[..row.key.len().saturating_sub(STAMP_BYTES)];
            if disk.found.stamps == Stamps::Indexes
                && disk.is_in_state(item)
                && !user_keys.insert(user_key)
            {
                let text = format!(
                    "a deleted version of {} reappeared in the node's database",
                    shown(&row.key)
                );
                findings.add_by_cause(
                    ID,
                    Anomaly::RewriteRestoredRow,
                    "state",
                    disk.location(item),
                    text,
                );
            }
        }
    }

    fn verdict(&mut self, _: &mut AuditState<'_>) -> Option<Basis> {
        (self.compared > 0).then(|| {
            let rows = counted(self.compared, "rewritten row");
            Basis::new(
                self.compared,
                Ok(format!("No value or expiry changed: compared {rows}")),
            )
        })
    }
}
