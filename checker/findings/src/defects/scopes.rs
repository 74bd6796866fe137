//! Derives the [`OccurrenceScope`] of a defect.

use keyquake_invariants::{Anomaly, ObjectModel};
use keyquake_record::FindingFacts;

use super::clients::{Symptom, object_model};
use super::steps::missed_guard;
use super::{Defect, Group, Kind};
use crate::context::FindingContext;
use crate::scope::{ErrorSubject, KeyFailure, OccurrenceScope};

pub fn scope(group: &Group<'_>, context: &FindingContext) -> OccurrenceScope {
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
        is_after_power_loss: kind == Kind::PowerLoss,
    }
}
