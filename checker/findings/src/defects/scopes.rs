//! Derives the [`OccurrenceScope`] of a defect.

use elle_rs::history::Kind as OperationOutcome;
use keyquake_invariants::{Anomaly, ObjectModel};
use keyquake_judge::Violation;
use keyquake_record::FindingFacts;

use super::clients::{Symptom, object_model};
use super::steps::missed_guard;
use super::{Defect, DefectGroup, Kind};
use crate::context::FindingContext;
use crate::scope::{ErrorSubject, KeyFailure, OccurrenceScope};

pub fn scope(group: &DefectGroup<'_>, context: &FindingContext) -> OccurrenceScope {
    let (first, kind) = (group.first.violation, group.first.name.kind);
    let command = match (kind, first.about.as_deref()) {
        (Kind::Objects(_), _) if object_model(first) == Some(ObjectModel::Commands) => {
            first.mechanism.clone()
        }
        (_, Some("reads" | "writes")) => None,
        _ if first.is_any(&[Anomaly::Unavailable, Anomaly::Rejected]) => first.about.clone(),
        _ => None,
    };
    let key_failure = if missed_guard(first, context) {
        Some(KeyFailure::MissedGuard)
    } else if first.is_any(&[Anomaly::Phase1Off, Anomaly::CutoverOff]) {
        Some(KeyFailure::EncryptionOff)
    } else {
        (kind == Kind::Keys && first.anomaly != Anomaly::EpochRegressed)
            .then_some(KeyFailure::MissingKeys)
    };
    let all = || group.all().map(|one| one.violation);
    let writes = context.operations(first).filter(|one| one.changes).count();
    OccurrenceScope {
        nodes: group
            .all()
            .filter_map(Defect::node)
            .map(str::to_owned)
            .collect(),
        log_index: all()
            .filter(|one| one.anomaly == Anomaly::ClearAboveCutover)
            .find_map(|one| one.location.log_index),
        frame: first.mechanism.clone().filter(|_| kind == Kind::Process),
        command,
        protocol: context.protocol(first),
        misread_type: context
            .collection_type(first)
            .filter(|_| writes <= 1)
            .map(str::to_owned),
        reader: all().find_map(|one| match one.circumstances() {
            Some(FindingFacts::StaleRead { role, .. }) => Some(role),
            _ => None,
        }),
        error_subjects: ErrorSubject::parse_all(&group.log_line().unwrap_or_default()),
        key_failure,
        is_duplicate: group.first.is_of_clients() && Symptom::of(first) == Symptom::Twice,
        // With known leaders, every read that misses a strictly newer write has circumstances.
        may_be_lost_update: first.anomaly == Anomaly::StaleRead
            && !context.leaders.is_empty()
            && all().all(|one| one.circumstances().is_none()),
        is_sequential: all().all(|one| is_sequential(one, context)),
        is_after_power_loss: kind == Kind::PowerLoss,
    }
}

/// Returns whether a violation involves several writes, and each completed long before the next one started.
fn is_sequential(violation: &Violation, context: &FindingContext) -> bool {
    const APART_NS: u64 = 1_000_000_000;
    let mut writes = Vec::from_iter(context.operations(violation).filter(|one| one.changes));
    writes.sort_by_key(|one| one.invoked_ns);
    // The writes of a lost append are the lost ones, and not those that they conflicted with.
    violation.anomaly != Anomaly::LostAppend
        && writes.len() > 1
        && (writes.windows(2)).all(|pair| {
            pair[0].outcome == OperationOutcome::Ok
                && pair[0].last_ns().saturating_add(APART_NS) < pair[1].invoked_ns
        })
}
