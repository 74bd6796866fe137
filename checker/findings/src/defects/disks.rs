//! Builds the signatures of defects that the disk audit found.

use keyquake_invariants::{Anomaly, Invariant};
use keyquake_judge::Finding;

use super::{Defect, Kind};

/// Anomalies which indicate that a node is missing its keys. The missing keys explain the node's other findings.
pub const WITHOUT_KEYS: [Anomaly; 4] = [
    Anomaly::KeyMissingHere,
    Anomaly::SidecarMissing,
    Anomaly::SidecarIncomplete,
    Anomaly::KeyDoesNotUnwrap,
];
pub const PLAINTEXT_ENTRIES: &str = "disks: clear-above-cutover";
const REPLICAS_DIFFER: &str = "replicas differ";
/// Anomalies that are different symptoms of the same defect, each with that defect's name.
const SAME: [(Anomaly, &str); 10] = [
    (Anomaly::RetiredKeyOnDisk, "a retired key is in use"),
    (Anomaly::RowUnderRetiredKey, "a retired key is in use"),
    (Anomaly::CanaryInTheClear, "values in the clear"),
    (Anomaly::ClearValue, "values in the clear"),
    (Anomaly::RowDiffers, REPLICAS_DIFFER),
    (Anomaly::RowMissing, REPLICAS_DIFFER),
    (Anomaly::SidecarMissing, "a sidecar is lost"),
    (Anomaly::SidecarIncomplete, "a sidecar is lost"),
    (Anomaly::LostWithThePower, "a sidecar is lost"),
    (Anomaly::MemberUnserved, "a node serves no client"),
];

pub fn name(invariant: &str, finding: &Finding) -> (Kind, String) {
    let anomaly = finding.anomaly.as_str();
    let kind = match (Invariant::parse(invariant), Anomaly::parse(anomaly)) {
        _ if finding.is_any(&WITHOUT_KEYS) => Kind::Keys,
        // A decreased epoch means that the node has reverted to an older state of its keys.
        (_, Some(Anomaly::EpochRegressed)) => Kind::Keys,
        (Some(Invariant::Avail), _)
        | (_, Some(Anomaly::ReplicaBehind | Anomaly::MemberUnserved)) => Kind::Service,
        (Some(Invariant::Conv), _) => Kind::Replicas,
        _ => Kind::Disk,
    };
    let same = SAME.iter().find(|(known, _)| anomaly == *known);
    let what = same.map_or(anomaly, |(_, name)| name);
    if let Some(mechanism) = &finding.mechanism {
        return (kind, format!("disks: {what}: {mechanism}"));
    }
    let is_about_file =
        Invariant::is_among(invariant, &[Invariant::EncPlain, Invariant::EncKeysSecret]);
    let file = finding.location.file.as_deref().filter(|_| is_about_file);
    let name = match file.map(purpose) {
        // A plaintext value in the Raft log means that its entry is unencrypted.
        Some("log") if anomaly == Anomaly::CanaryInTheClear => PLAINTEXT_ENTRIES.to_owned(),
        Some(file) => format!("disks: {what}: {file}"),
        None => format!("disks: {what}"),
    };
    (kind, name)
}

/// Gives all differences between replicas the same name. Their `mechanism`, such as a lost range of the log, is not a
/// stable identifier, because it depends on which disk copy revealed the difference.
pub fn unify(defects: &mut [Defect<'_>]) {
    let differences = defects
        .iter()
        .filter(|one| one.kind == Kind::Replicas && one.finding.mechanism.is_some());
    let Some(largest) = differences
        .max_by_key(|one| one.finding.places)
        .map(|one| one.name.clone())
    else {
        return;
    };
    for defect in defects.iter_mut().filter(|one| one.kind == Kind::Replicas) {
        defect.released_name.clone_from(&largest);
        defect.name = format!("disks: {REPLICAS_DIFFER}");
    }
}

/// Guesses the purpose of a node's file from its path, because each store has its own layout.
pub fn kind_of_file(path: &str) -> &'static str {
    const KINDS: [(&str, &str); 9] = [
        ("tmp", "temporary file"),
        ("temp", "temporary file"),
        ("deleted", "deleted file"),
        ("sidecar", "sidecar"),
        ("keys", "sidecar"),
        ("snap", "snapshot"),
        ("wal", "log"),
        ("raft", "log"),
        (".db", "database"),
    ];
    let path = path.to_lowercase();
    let kind = KINDS.iter().find(|(part, _)| path.contains(part));
    kind.map_or("other file", |(_, kind)| kind)
}

/// Returns the purpose of a file. This is more specific than [`kind_of_file`], which the signatures of earlier
/// versions use.
pub fn purpose(path: &str) -> &'static str {
    let lower = path.to_lowercase();
    match kind_of_file(path) {
        _ if lower.contains(".part") => "temporary file",
        kind @ ("temporary file" | "deleted file") => kind,
        _ if lower.contains("logs/") => "text log",
        kind => kind,
    }
}
