//! The rules that derive the probable cause of one occurrence.

use std::fmt;

use keyquake_findings::{
    Circumstance, ErrorSubject, FindingOccurrence, KeyFailure, OccurrenceScope, Signature,
    log_template,
};
use keyquake_invariants::{Anomaly, Invariant};
use keyquake_record::ReaderRole;
use keyquake_trials::TrialRecord;
use keyquake_workloads::Protocol;
use serde::{Deserialize, Serialize};

/// A symptom that this many trials show without a certain fault probably has the same cause with that fault.
const COMMON: usize = 2;
/// The invariants that a node with the wrong keys or encryption phase subsequently violates.
const NEED_KEYS: [Invariant; 7] = [
    Invariant::Conv,
    Invariant::EncAgree,
    Invariant::EncBoundary,
    Invariant::EncNonceForm,
    Invariant::EncOpen,
    Invariant::EncPlain,
    Invariant::RolHalt,
];
/// The anomalies of two read-modify-write operations that miss each other.
const CONFLICTS: [Anomaly; 4] = [
    Anomaly::LostAppend,
    Anomaly::WrongTotal,
    Anomaly::DeliveredWhileHidden,
    Anomaly::DeliveredAfterDelete,
];
/// The same for the anomalies that only `elle-rs` defines. Real-time cycles are omitted, because a stale read suffices.
const TRANSACTION_CONFLICTS: [&str; 7] = [
    "lost-update",
    "incompatible-order",
    "G0",
    "G1c",
    "G-single",
    "G-nonadjacent",
    "G2-item",
];
/// Disk anomalies that a store may detect itself, each with the subject of the resulting error.
const DETECTABLE: [(Anomaly, ErrorSubject); 2] = [
    (Anomaly::EpochRegressed, ErrorSubject::Epoch),
    (Anomaly::WriterWithoutRow, ErrorSubject::RegistryRow),
];

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum ProbableCause {
    /// The finding, with its title, that started the incident. It is the occurrence itself if no rule applies.
    Finding(Signature, String),
    /// The stack frame and the start of the error.
    Crash(String, String),
    Command(String),
    Reads(String),
    Conflicts,
    Duplicates,
    DroppedWrites(Option<Protocol>),
    FollowerReads(Option<Protocol>),
    DeposedLeader,
}

/// The number of trials of one store in which a cause appears without the fault that could explain it.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct CauseCounts(Vec<(ProbableCause, usize)>);

/// The cause that an occurrence votes for.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CauseVote {
    /// The cause if other trials commonly show it.
    if_common: Option<ProbableCause>,
    otherwise: ProbableCause,
}

impl CauseCounts {
    pub fn add(&mut self, trial: &TrialRecord) {
        let mut causes = Vec::from_iter(trial.occurrences.iter().filter_map(|one| {
            let scope = &one.scope;
            let is_without_fault = one
                .violations
                .iter()
                .any(|one| one.circumstances.is_empty());
            match scope.reader {
                Some(ReaderRole::Follower) if is_without_fault => {
                    Some(ProbableCause::FollowerReads(scope.protocol))
                }
                _ => lost_write(one, scope).filter(|_| !scope.is_after_power_loss),
            }
        }));
        causes.sort();
        causes.dedup();
        for cause in causes {
            match self.0.iter_mut().find(|(known, _)| *known == cause) {
                Some((_, count)) => *count += 1,
                None => self.0.push((cause, 1)),
            }
        }
    }
}

impl CauseVote {
    /// Returns the vote of `one`. `trial` contains all occurrences in its trial.
    pub fn of(one: &FindingOccurrence, trial: &[FindingOccurrence]) -> CauseVote {
        let trial = &Vec::from_iter(trial.iter().flat_map(FindingOccurrence::with_consequences));
        let one = detected(one, trial).unwrap_or(one);
        let one = key_failure(one, trial).unwrap_or(one);
        let one = same_plaintext(one, trial).unwrap_or(one);
        // Diverged replicas and partial commits lose writes without any conflict.
        let has_other_losses = trial.iter().any(|other| {
            Invariant::is_among(&other.invariant, &[Invariant::Conv, Invariant::GroupAtomic])
        });
        let [if_common, otherwise] = by_symptom(one).map(|cause| {
            cause.filter(|cause| *cause != ProbableCause::Conflicts || !has_other_losses)
        });
        CauseVote {
            if_common,
            otherwise: otherwise.unwrap_or_else(|| {
                ProbableCause::Finding(one.signature.clone(), one.title.clone())
            }),
        }
    }

    pub fn cause(&self, counts: &CauseCounts) -> &ProbableCause {
        let is_common = |cause: &&ProbableCause| {
            counts
                .0
                .iter()
                .any(|(known, count)| known == *cause && *count >= COMMON)
        };
        self.if_common
            .as_ref()
            .filter(is_common)
            .unwrap_or(&self.otherwise)
    }
}

impl ProbableCause {
    pub fn is_finding(&self, signature: &Signature) -> bool {
        matches!(self, ProbableCause::Finding(own, _) if own == signature)
    }
}

/// If a process failed, returns the violation on disk that the store's error refers to.
fn detected<'a>(
    failure: &FindingOccurrence,
    trial: &[&'a FindingOccurrence],
) -> Option<&'a FindingOccurrence> {
    let is_fatal = failure.violations.iter().any(|one| one.is_fatal);
    let own = is_fatal.then_some(&failure.scope)?;
    let (nodes, subjects) = (&own.nodes, &own.error_subjects);
    trial.iter().copied().find(|other| {
        let scope = &other.scope;
        let is_same_entry = scope
            .log_index
            .is_some_and(|index| subjects.contains(&ErrorSubject::LogIndex(index)));
        let is_same_data = !nodes.is_empty()
            && nodes.is_subset(&scope.nodes)
            && DETECTABLE
                .iter()
                .any(|(anomaly, subject)| other.anomaly == *anomaly && subjects.contains(subject));
        let is_missing_file = scope.key_failure.is_some()
            && scope
                .nodes
                .iter()
                .any(|node| subjects.contains(&ErrorSubject::MissingFile(node.clone())));
        is_same_entry || is_same_data || is_missing_file
    })
}

/// Returns the occurrence that explains why the nodes of `one` had the wrong keys or encryption phase.
fn key_failure<'a>(
    one: &FindingOccurrence,
    trial: &[&'a FindingOccurrence],
) -> Option<&'a FindingOccurrence> {
    let own = Invariant::is_among(&one.invariant, &NEED_KEYS).then_some(&one.scope)?;
    // This circumstance also covers the entries that such a node has replicated to others.
    let is_without_keys = one
        .violations
        .iter()
        .any(|one| one.circumstances.contains(&Circumstance::NodeWithoutKeys));
    let candidates = trial.iter().filter_map(|other| {
        let scope = &other.scope;
        let (failure, is_elsewhere) = (scope.key_failure?, own.nodes.is_disjoint(&scope.nodes));
        let is_related = !is_elsewhere || is_without_keys && failure != KeyFailure::EncryptionOff;
        is_related.then_some(((is_elsewhere, failure), *other))
    });
    candidates
        .min_by_key(|(order, _)| *order)
        .map(|(_, other)| other)
}

/// For plaintext in any kind of file, returns a representative of the leaks that involve exactly the same nodes.
fn same_plaintext<'a>(
    one: &FindingOccurrence,
    trial: &[&'a FindingOccurrence],
) -> Option<&'a FindingOccurrence> {
    let own = (one.invariant == Invariant::EncPlain.as_str()).then_some(&one.scope)?;
    let is_same = |other: &&FindingOccurrence| {
        // Unrelated leaks affect all nodes alike, so only a single node is evidence of one cause.
        other.invariant == one.invariant && own.nodes.len() == 1 && other.scope.nodes == own.nodes
    };
    trial
        .iter()
        .copied()
        .filter(is_same)
        .min_by_key(|other| &other.signature)
}

/// Returns the cause that applies if it is common in other trials, and the one that applies otherwise.
fn by_symptom(one: &FindingOccurrence) -> [Option<ProbableCause>; 2] {
    let scope = &one.scope;
    let certain = |cause| [None, Some(cause)];
    // Transactions across Raft groups have a commit protocol of their own.
    if Invariant::is_among(
        &one.invariant,
        &[Invariant::GroupAtomic, Invariant::GroupOrder],
    ) {
        return [None, None];
    }
    if let Some((frame, error)) = scope.frame.as_ref().zip(one.said.as_ref()) {
        return certain(ProbableCause::Crash(frame.clone(), log_template(error)));
    }
    if let Some(command) = &scope.command {
        return certain(ProbableCause::Command(command.clone()));
    }
    if one.invariant == Invariant::Lin.as_str() && one.anomaly == Anomaly::StaleRead {
        if scope.may_be_lost_update {
            return [Some(ProbableCause::Conflicts), None];
        }
        // A follower's lag cannot explain a stale read on the current leader.
        if scope.reader == Some(ReaderRole::Leader) {
            return [None, None];
        }
        let deposed = (scope.reader == Some(ReaderRole::FormerLeader))
            .then_some(ProbableCause::DeposedLeader);
        return [Some(ProbableCause::FollowerReads(scope.protocol)), deposed];
    }
    if scope.is_duplicate || one.anomaly == Anomaly::ProposedTwice {
        return certain(ProbableCause::Duplicates);
    }
    match lost_write(one, scope) {
        Some(cause) if scope.is_after_power_loss => [Some(cause), None],
        Some(cause) => certain(cause),
        None => [None, scope.misread_type.clone().map(ProbableCause::Reads)],
    }
}

fn lost_write(one: &FindingOccurrence, scope: &OccurrenceScope) -> Option<ProbableCause> {
    if Anomaly::is_among(&one.anomaly, &CONFLICTS)
        || TRANSACTION_CONFLICTS.contains(&one.anomaly.as_str())
    {
        return (!scope.is_sequential).then_some(ProbableCause::Conflicts);
    }
    (one.anomaly == Anomaly::LostWrite).then_some(ProbableCause::DroppedWrites(scope.protocol))
}

impl fmt::Display for ProbableCause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let over = |protocol: &Option<Protocol>| {
            protocol.map_or(String::new(), |name| format!(" ({name} protocol)"))
        };
        match self {
            Self::Finding(_, title) => f.write_str(title),
            Self::Crash(frame, _) => write!(f, "A crash in {frame}"),
            Self::Command(command) => write!(f, "A bug in the handling of {command}"),
            Self::Reads(data_type) => write!(f, "Reads of {data_type} return wrong results"),
            Self::Conflicts => f.write_str("Read-modify-write operations miss concurrent writes"),
            Self::Duplicates => f.write_str("Requests are applied twice"),
            Self::DroppedWrites(protocol) => write!(
                f,
                "Writes are acknowledged but not stored{}",
                over(protocol)
            ),
            Self::FollowerReads(protocol) => {
                write!(f, "Nodes serve reads from outdated state{}", over(protocol))
            }
            Self::DeposedLeader => f.write_str("A deposed leader keeps serving reads"),
        }
    }
}
