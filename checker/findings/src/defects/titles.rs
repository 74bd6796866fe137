//! The titles of findings. Unlike signatures, they can be reworded freely.

use keyquake_invariants::{Anomaly, Invariant};
use keyquake_record::{FindingFacts, SubjectKind};
use keyquake_rollout::Outcome;

use super::broken_nodes::JOINED_WITHOUT_KEYS;
use super::clients::{Symptom, role_in};
use super::steps::{error_name, is_of_logger, without_nodes};
use super::{Defect, Kind, disks};
use crate::context::FindingContext;
use crate::roles::Role;
use crate::text::shortened;

/// The maximum number of characters that a title quotes from the store's log.
const QUOTED: usize = 100;

pub fn title(defect: &Defect<'_>, context: Option<&FindingContext>) -> String {
    let finding = defect.finding;
    let about = finding.about.as_deref();
    if defect.name == JOINED_WITHOUT_KEYS {
        return "A node that joins the cluster gets no keys".to_owned();
    }
    if defect.kind == Kind::Process {
        return of_exit(defect);
    }
    if let Some(FindingFacts::Step { subject, observed }) = finding.circumstances() {
        match (&observed, &finding.location.node) {
            (Outcome::Changed, Some(_)) => {
                return "A node modifies its files although it refuses to start".to_owned();
            }
            (Outcome::Changed, None) => {
                return "A rejected or repeated call changes the keys".to_owned();
            }
            _ => {}
        }
        let subject = match subject.kind {
            SubjectKind::Call { call } => format!("`{call}`"),
            SubjectKind::Start => "Node start".to_owned(),
            SubjectKind::Other => format!("Step `{}`", without_nodes(&subject.key)),
        };
        let expected = context.and_then(|context| context.expected_at(finding.time_ns?));
        if let (Outcome::Serves, Some(Outcome::Halts(error))) = (&observed, expected) {
            let error = error
                .as_ref()
                .map_or(String::new(), |error| format!(" with {error}"));
            return format!("A node keeps serving, but should halt{error}");
        }
        if let (Outcome::Refused(_), Some(Outcome::Refused(Some(error)))) = (&observed, expected) {
            return format!("{subject} is rejected, but not with {error}");
        }
        let expected = expected.map_or(String::new(), |outcome| {
            format!(", but should {}", verb(outcome).1)
        });
        return format!("{subject} {}{expected}", verb(&observed).0);
    }
    match defect.kind {
        _ if finding.anomaly == Anomaly::MalformedResponse => {
            "Responses don't match their requests".to_owned()
        }
        Kind::PowerLoss => "Acknowledged writes are lost after a power loss".to_owned(),
        Kind::Responses(Symptom::Order) => of_order(defect),
        Kind::Responses(symptom) => of_symptom(symptom).to_owned(),
        Kind::Objects(_) if finding.anomaly == Anomaly::DeletedValue => {
            "Deleted values reappear".to_owned()
        }
        Kind::Objects(symptom) => format!(
            "{} in the {} workload",
            of_symptom(symptom),
            about.unwrap_or("object")
        ),
        Kind::Step if defect.invariant == Invariant::RolBarrier => {
            format!(
                "{} while Raft log encryption is being enabled",
                of_clients(defect)
            )
        }
        Kind::Step if defect.invariant == Invariant::RolHalt => {
            format!("{} on a halted node", of_clients(defect))
        }
        Kind::Service if finding.anomaly == Anomaly::Unavailable => {
            let subject = if finding.location.node.is_some() {
                "A node"
            } else {
                "The cluster"
            };
            format!("{subject} stops serving {}", about.unwrap_or("requests"))
        }
        _ => of_anomaly(defect),
    }
}

/// Returns two verb phrases for an outcome: one in the present tense, and one that can follow "should".
fn verb(outcome: &Outcome) -> (String, String) {
    let with = |error: &Option<String>| {
        error
            .as_ref()
            .map_or(String::new(), |error| format!(" with {error}"))
    };
    let (present, infinitive, error) = match outcome {
        Outcome::Refused(error) => ("is rejected", "be rejected", with(error)),
        Outcome::Halts(error) => ("causes a halt", "cause a halt", with(error)),
        Outcome::Accepted => ("is accepted", "be accepted", String::new()),
        Outcome::Serves => ("succeeds", "succeed", String::new()),
        Outcome::Failed => ("fails", "fail", String::new()),
        other => ("is", "be", format!(" {other}")),
    };
    (format!("{present}{error}"), format!("{infinitive}{error}"))
}

fn of_exit(defect: &Defect<'_>) -> String {
    let finding = defect.finding;
    let line = finding.said.as_deref().unwrap_or_default();
    let text = || json_message(line).unwrap_or_else(|| message(line));
    let error = error_name(line).map_or_else(|| excerpt(&text()), str::to_owned);
    let event = match finding.circumstances() {
        Some(FindingFacts::Step {
            observed: Outcome::Halts(_),
            ..
        }) if error.is_empty() => "Node stops serving",
        Some(FindingFacts::Step {
            observed: Outcome::Halts(_),
            ..
        }) => "Node halts",
        _ if finding.anomaly == Anomaly::Exit => "Node exits",
        _ => "Node fails to restart",
    };
    let frame = finding
        .mechanism
        .as_ref()
        .map_or(String::new(), |frame| format!(" in {frame}"));
    if !error.is_empty() {
        format!("{event}{frame}: {error}")
    } else if finding.anomaly == Anomaly::Exit {
        format!("{event} without logging a reason")
    } else {
        // The node may still be running, in which case its log can have a reason that the finding does not quote.
        event.to_owned()
    }
}

/// Extracts the message and the error from a JSON log line in the format of zap or slog.
fn json_message(line: &str) -> Option<String> {
    let fields: serde_json::Value = serde_json::from_str(line).ok()?;
    let message = fields["msg"].as_str()?;
    Some(match fields["error"].as_str() {
        Some(error) => format!("{message}: {error}"),
        None => message.to_owned(),
    })
}

/// Shortens an error message to its most specific part.
///
/// A wrapped Go error lists its layers from outermost to innermost, separated by colons. Many errors share the same
/// outer layers.
fn excerpt(message: &str) -> String {
    if message.chars().count() <= QUOTED {
        return message.to_owned();
    }
    let wrapped = ["err=\"", "error=\""]
        .iter()
        .find_map(|field| message.split_once(field));
    let error = wrapped.map_or(message, |(_, error)| error);
    let error = error.split(';').next().unwrap_or(error).replace("\\\"", "");
    let is_plain = |word: &str| {
        !word.contains(|character: char| character.is_ascii_digit() || "=()<".contains(character))
    };
    // A single word between colons is a package name rather than a message.
    let layers = error
        .split(": ")
        .filter(|layer| layer.split(' ').filter(|word| is_plain(word)).count() > 1);
    let mut layers = Vec::from_iter(layers.map(|layer| {
        let words = layer
            .split(' ')
            .filter_map(|word| match word.split_once('=') {
                Some((name, _)) if is_plain(name) && !word.contains(')') => {
                    Some(format!("{name}=…"))
                }
                _ => is_plain(word).then(|| word.to_owned()),
            });
        Vec::from_iter(words).join(" ")
    }));
    while layers.len() > 2 && layers.join(": ").chars().count() > QUOTED {
        layers.remove(0);
    }
    shortened(
        &if layers.is_empty() {
            error
        } else {
            layers.join(": ")
        },
        QUOTED,
    )
}

/// Returns a log line without its time, level and paths.
fn message(line: &str) -> String {
    let words = line.split_whitespace().skip_while(|word| {
        is_of_logger(word) || word.starts_with(|first: char| first.is_ascii_digit())
    });
    let words = words.map(|word| match word.find('/') {
        Some(start) if word[start + 1..].contains('/') => {
            let end = word.trim_end_matches([':', ',', ';', ')', '"']).len();
            format!("{}<path>{}", &word[..start], &word[end..])
        }
        _ => word.to_owned(),
    });
    Vec::from_iter(words).join(" ")
}

fn of_clients(defect: &Defect<'_>) -> &'static str {
    if defect.finding.anomaly == Anomaly::Unavailable {
        "Service stops"
    } else {
        of_symptom(Symptom::of(defect.finding))
    }
}

fn of_symptom(symptom: Symptom) -> &'static str {
    match symptom {
        Symptom::Corrupt => "Reads return values that were never written",
        Symptom::Refused => "Rejected writes take effect",
        Symptom::Twice => "Writes take effect twice",
        Symptom::Lost => "Acknowledged writes are lost",
        Symptom::Order => "Responses are not linearizable",
    }
}

fn of_order(defect: &Defect<'_>) -> String {
    let anomaly = &defect.finding.anomaly;
    let source = match role_in(&defect.name) {
        None => "",
        Some(Role::Leader) => " from the leader",
        Some(Role::Follower) => " from a follower",
        Some(Role::CutOff) => " from an isolated node",
    };
    if *anomaly == Anomaly::StaleRead {
        format!("Stale read{source}")
    } else {
        format!("Inconsistent response{source} ({anomaly})")
    }
}

fn of_anomaly(defect: &Defect<'_>) -> String {
    use Anomaly as A;
    let finding = defect.finding;
    let file = disks::purpose(finding.location.file.as_deref().unwrap_or_default());
    let title = match Anomaly::parse(&finding.anomaly) {
        Some(A::CanaryInTheClear | A::ClearValue) => {
            return format!("Plaintext values on disk after encryption was enabled ({file})");
        }
        Some(A::KeyInTheClear) => return format!("Unwrapped key on disk ({file})"),
        Some(A::KeyFileAccessible) => "Other users have access to the key file",
        Some(A::ClearAboveCutover) => "Plaintext Raft entries after log encryption was enabled",
        Some(A::NonceReused) => "A nonce is reused with the same key",
        Some(A::NodeIdUnknown) => "A nonce has a node ID that no member has",
        Some(A::EpochNotPersisted) => "A node encrypts with an epoch that it has not persisted",
        Some(A::EpochUsedAgain) => "A restarted node reuses its epoch",
        Some(A::SealedUnregistered | A::WriterWithoutRow) => {
            "A node encrypts without being registered as a writer"
        }
        Some(A::RetiredKeyOnDisk | A::RowUnderRetiredKey) => {
            "Data is still encrypted with a retired key"
        }
        Some(A::RetiredKeyReturned) => "A retired key reappears in a sidecar",
        Some(A::KeyNotRewrapped) => "A rewrap omits a key",
        Some(A::RewrapLostKey | A::RewrapChangedKey) => "A rewrap loses or changes a key",
        Some(A::RewriteChangedRow) => "The rewrite job changes a value or its expiry",
        Some(A::RewriteRestoredRow) => "The rewrite job restores a deleted version",
        Some(A::OldKeyUsed) => "A node encrypts with the old key after a rotation",
        Some(A::KeyMissingHere) => "A node is missing a key that its data needs",
        Some(A::KeyDoesNotUnwrap) => "A stored key can't be unwrapped with the KEK",
        Some(A::KeysReplaced) => "A second bootstrap replaces the keys",
        Some(A::KeyMissing | A::DroppedKeyInUse) => "A key is dropped from a sidecar",
        Some(A::SidecarMissing | A::SidecarIncomplete) => "A sidecar is missing or incomplete",
        Some(A::LostWithThePower) => "An acknowledged key change is lost after a power loss",
        Some(A::AcknowledgedBeforeWritten) => {
            "A key change is acknowledged before it is in a sidecar"
        }
        Some(A::SidecarsDiffer | A::KeysDiffer) => "Sidecars differ between nodes",
        Some(A::SnapshotLosesCutover) => {
            "A snapshot does not record that Raft log encryption is enabled"
        }
        Some(A::ProposedTwice) => "A write is in the Raft log twice",
        Some(A::RowDiffers | A::RowMissing) => "Replicas diverge",
        Some(A::ReplicaBehind) => "A replica does not catch up",
        Some(A::MemberUnserved) => "A running node does not serve clients",
        Some(A::MajorityUnserved) => "A healthy majority stops serving requests during a fault",
        Some(A::LeadersApart) => {
            "Requests are rejected while the Raft groups have different leaders"
        }
        Some(A::RevisionRegressed) => "Revisions go back",
        Some(A::RevisionReused) => "Two writes get the same revision",
        Some(A::RevisionsDiffer) => "Responses disagree on the revision of a write",
        Some(A::MissedEvent) => "A watch skips an event",
        Some(A::RepeatedEvent) => "A watch delivers an event twice",
        Some(A::EventOutOfOrder) => "A watch delivers events out of order",
        Some(A::UnwrittenEvent) => "A watch delivers a change that no client requested",
        Some(A::EarlyProgress) => "A watch reports progress past undelivered events",
        Some(A::FalseCompaction) => "A watch is canceled although its revision is not compacted",
        Some(A::Stalls) => "The cluster stalls repeatedly",
        Some(A::Slower) => "The cluster stays slow after a fault",
        _ => return format!("{} ({})", of_invariant(defect.invariant), finding.anomaly),
    };
    title.to_owned()
}

fn of_invariant(id: &str) -> &str {
    use Invariant as I;
    match Invariant::parse(id) {
        Some(I::GroupAtomic) => "A transaction across Raft groups is not atomic",
        Some(I::GroupOrder) => "Transactions across Raft groups have no common order",
        Some(I::Conv) => "A replica's state is damaged",
        Some(I::EncNonceForm) => "A nonce is malformed",
        Some(I::EncOpen) => "Stored data can't be decrypted",
        Some(I::EncBoundary) => "The index at which Raft log encryption starts is inconsistent",
        Some(I::EncAgree) => "Sidecars disagree",
        Some(I::EncOrder) => "Key changes are committed in the wrong order",
        Some(I::EncSidecarMono) => "A sidecar reverts to an older state",
        Some(I::EncEpoch) => "A node uses an invalid epoch",
        Some(I::EncRegistry) => "The writer registry is inconsistent",
        Some(I::EncOneWay) => "A cutover is undone",
        Some(I::RolGate | I::RolInert) => "A key change is committed although it must be rejected",
        Some(I::RolStartupRotate) => "Rotate-on-startup rotates a key when it must not",
        Some(I::SelfHistory) => "The recorded history is malformed",
        _ => id,
    }
}
