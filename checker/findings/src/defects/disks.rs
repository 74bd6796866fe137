//! Names the defects that the disk audit found.

use keyquake_invariants::{Anomaly, Invariant};
use keyquake_judge::Violation;

use super::{Defect, Kind, Name};
use crate::anomalies;

/// Anomalies which indicate that a node is missing its keys.
pub const WITHOUT_KEYS: [Anomaly; 4] = [
    Anomaly::KeyMissingHere,
    Anomaly::SidecarMissing,
    Anomaly::SidecarIncomplete,
    Anomaly::KeyDoesNotUnwrap,
];
/// Anomalies in which the sidecars of two nodes disagree.
pub const DIFFERENCES: [Anomaly; 3] = [
    Anomaly::SidecarsDiffer,
    Anomaly::CutoversDiffer,
    Anomaly::KeysDiffer,
];
pub const PLAINTEXT_ENTRIES: &str = "disks: clear-above-cutover";

/// Returns the name of a finding of the audit.
pub fn name(invariant: &str, violation: &Violation) -> Name {
    let anomaly = violation.anomaly.as_str();
    let kind = match (Invariant::parse(invariant), Anomaly::parse(anomaly)) {
        _ if violation.is_any(&WITHOUT_KEYS) => Kind::Keys,
        // A decreased epoch means that the node has reverted to an older state of its keys.
        (_, Some(Anomaly::EpochRegressed)) => Kind::Keys,
        (Some(Invariant::Avail), _)
        | (_, Some(Anomaly::ReplicaBehind | Anomaly::MemberUnserved)) => Kind::Service,
        (Some(Invariant::Conv), _) => Kind::Replicas,
        _ => Kind::Disk,
    };
    let path = violation.location.file.as_deref();
    let file = path.map(significant_part).map(purpose);
    let is_leak = is_leak(invariant);
    // The mechanism of a leak is the log statement that printed it.
    let mechanism = violation.mechanism.as_deref().filter(|_| !is_leak);
    let detail = match Anomaly::parse(anomaly) {
        // The mechanism of a difference depends on which disk copy revealed it.
        Some(Anomaly::RowDiffers | Anomaly::RowMissing) => None,
        // The Raft log and the stored values have separate keys.
        Some(Anomaly::OldKeyUsed) => file.filter(|file| *file == "log"),
        _ => mechanism.or(file.filter(|_| is_leak)),
    };
    let (anomaly, detail) = canonical(anomaly, detail);
    let suffix = detail.map_or(String::new(), |detail| format!(" ({detail})"));
    let general = anomalies::name(invariant, anomaly);
    let mut name = Name {
        kind,
        signature: signature(invariant, (anomaly, detail)),
        title: general.title + &suffix,
        severity: general.severity,
    };
    if let Some(statement) = &violation.mechanism
        && anomaly == Anomaly::CanaryInTheClear
    {
        name.signature += &format!(": {statement}");
        name.title = format!("Plaintext values in the log message `{statement}`");
    }
    name
}

/// Returns whether the violations of an invariant are secrets in a file.
pub fn is_leak(invariant: &str) -> bool {
    Invariant::is_among(invariant, &[Invariant::EncPlain, Invariant::EncKeysSecret])
}

/// Treats a plaintext value in the Raft log as an unencrypted entry.
pub fn canonical<'a>(anomaly: &'a str, detail: Option<&'a str>) -> (&'a str, Option<&'a str>) {
    match detail {
        Some("log") if anomaly == Anomaly::CanaryInTheClear => {
            (Anomaly::ClearAboveCutover.as_str(), None)
        }
        _ => (anomaly, detail),
    }
}

pub fn signature(invariant: &str, (anomaly, detail): (&str, Option<&str>)) -> String {
    let general = anomalies::name(invariant, anomaly).signature;
    match detail {
        Some(detail) => format!("{general}: {detail}"),
        None => general,
    }
}

/// Separates the data under a retired key that was reactivated from the data that a retirement left behind.
pub fn split_reactivated_keys(defects: &mut [Defect<'_>]) {
    let returned = defects
        .iter()
        .filter(|one| one.violation.anomaly == Anomaly::RetiredKeyReturned);
    let keys = Vec::from_iter(returned.filter_map(|one| one.violation.location.key_id));
    for Defect {
        violation, name, ..
    } in defects
    {
        if violation.is_any(&[Anomaly::RetiredKeyOnDisk, Anomaly::RowUnderRetiredKey])
            && violation
                .location
                .key_id
                .is_some_and(|key| keys.contains(&key))
        {
            name.signature += " again";
            name.title += " that has reappeared";
        }
    }
}

/// Returns the part of a path that shows the file's purpose. This excludes the directory of a disk copy, which is named
/// after the preceding fault or step, and the layout within a database.
pub fn significant_part(path: &str) -> &str {
    let in_copy = path
        .strip_prefix("evidence/")
        .and_then(|rest| rest.split_once('/'));
    let path = match in_copy {
        Some((directory, rest)) if directory != "sidecars" => rest,
        _ => path,
    };
    match path.find(".db/") {
        Some(at) if purpose(path) != "temporary file" => &path[..at + ".db".len()],
        _ => path,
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
