//! The result of an audit, and its JSON and text formats.

use std::collections::BTreeMap;
use std::fmt;

use elle_rs::history::{Key, Value};
use keyquake_invariants::Invariant;
use keyquake_record::{
    InvariantVerdict, Location, Place, Verdict, Violation, WrittenTwice, counted, grouped,
};
use serde::ser::SerializeStruct;
use serde::{Serialize, Serializer};
use serde_json::json;

use crate::violation::is_first_in_scope;

/// The number of violations per invariant after which the text format omits those that resemble an earlier one.
const SHOWN_MAX: usize = 5;

/// The envelope counts for one [`Place`] on one node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct EnvelopeCounts {
    pub envelopes: u64,
    /// The envelopes that decrypted with the right key and the associated data of their location.
    pub opened: u64,
    /// The decrypted envelopes of version 2, which supports compression.
    pub opened_v2: u64,
    /// The number of envelopes that failed to decrypt, by reason.
    pub failed: BTreeMap<&'static str, u64>,
    /// Plaintext values that were written before storage encryption was enabled, and plaintext proposals that were
    /// logged before Raft log encryption was enabled. Both are allowed.
    #[serde(rename = "clear_by_right")]
    pub allowed_plaintext: u64,
    /// Plaintext values and proposals that should have been encrypted.
    #[serde(rename = "clear_by_wrong")]
    pub forbidden_plaintext: u64,
    /// Tombstones, store metadata and membership changes, which are never encrypted.
    pub bare: u64,
}

impl EnvelopeCounts {
    pub(crate) fn add(&mut self, other: &EnvelopeCounts) {
        self.envelopes += other.envelopes;
        self.opened += other.opened;
        self.opened_v2 += other.opened_v2;
        for (why, count) in &other.failed {
            *self.failed.entry(why).or_default() += count;
        }
        self.allowed_plaintext += other.allowed_plaintext;
        self.forbidden_plaintext += other.forbidden_plaintext;
        self.bare += other.bare;
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct NodeAudit {
    pub node: String,
    pub places: BTreeMap<Place, EnvelopeCounts>,
}

/// Canary counts across all nodes, broken down by where the canaries were found.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct CanaryCounts {
    /// Values that the run wrote, or may have written.
    pub planted: u64,
    /// Written values that a final read returned, and that must therefore be on disk.
    pub living: u64,
    /// Values among `living` that were found, either in plaintext or in a decrypted envelope.
    pub living_seen: u64,
    /// Values found in plaintext by the scan of the raw files.
    pub seen_in_bytes: u64,
    /// Values found in plaintext in the parsed rows and entries.
    pub seen_in_rows: u64,
    /// Values found in decrypted envelopes.
    pub seen_sealed: u64,
    /// Values found in plaintext where that is not allowed.
    pub seen_by_wrong: u64,
}

/// How much data was scanned for canaries and unwrapped keys.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Scanned {
    pub files: u64,
    /// The total size of the files, excluding holes.
    pub bytes: u64,
}

/// How much of the collected evidence was inspected.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct EvidenceCounts {
    pub copies: u64,
    /// The number of envelopes in the copies. An envelope counts once for each copy in which it was inspected.
    pub envelopes: u64,
    pub opened: u64,
    /// The decrypted envelopes of version 2, which supports compression.
    pub opened_v2: u64,
    pub sidecars: u64,
    pub answers: u64,
    pub processes: u64,
    /// The number of distinct encryption entries in the logs.
    pub key_entries: u64,
    pub registry_rows: u64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Audit {
    /// The worst verdict of any invariant. From worst to best, the order is violated, inconclusive, valid.
    pub verdict: Verdict,
    /// A verdict for each invariant that applies to these disks.
    pub invariants: Vec<InvariantVerdict>,
    /// The total number of violations for each invariant. An invariant's verdict keeps only the first few.
    pub findings_total: BTreeMap<&'static str, u64>,
    pub nodes: Vec<NodeAudit>,
    /// Where the canaries were found, or `None` if the written values are unknown.
    pub canaries: Option<CanaryCounts>,
    /// The number of distinct (key, nonce) pairs among the decrypted or listed envelopes.
    pub nonces: u64,
    /// Whether the envelopes come from a store file's command, so that their keys are known only by version.
    pub is_listed: bool,
    /// How much data was scanned for canaries and unwrapped keys.
    pub scanned: Scanned,
    /// Descriptions of files that end in a torn record, as is normal after a kill or a power loss. The torn tail is
    /// not part of the state.
    pub cuts: Vec<String>,
    /// The files that could not be inspected, each with the reason.
    pub gaps: Vec<String>,
    /// Names the formats that the audit cannot read. This is also the reason of every invariant that they make
    /// inconclusive.
    pub unknown_format: Option<String>,
    /// The invariants that those formats affect, including any that seem not to apply to these disks.
    pub uncheckable: Vec<Invariant>,
    /// How much evidence from the run was inspected, or `None` if there was none.
    pub evidence: Option<EvidenceCounts>,
    /// The written values that do not appear in any row version on any disk. `None` if the store does not retain old
    /// versions or if some disk was unreadable.
    pub never_stored: Option<NeverStored>,
    /// The values that reappeared after being overwritten. Available only for stores that retain versions.
    pub written_twice: Vec<WrittenTwice>,
}

/// Values that the store never stored. It retains old versions, so any value that it had stored would still be on disk.
/// The history shows whether their writes were acknowledged.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NeverStored {
    /// The time since which all versions are retained, in Unix milliseconds.
    pub since_ms: u64,
    pub values: Vec<(Key, Value)>,
}

impl Audit {
    /// Returns the verdict for an invariant, if it applies to these disks.
    pub fn invariant(&self, id: &str) -> Option<&InvariantVerdict> {
        self.invariants.iter().find(|audited| audited.id == id)
    }

    /// Returns the counts for one [`Place`] across all nodes.
    pub fn total(&self, place: Place) -> EnvelopeCounts {
        total(&self.nodes, place)
    }
}

/// Serializes the audit in the format of `audit.json`.
impl Serialize for Audit {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let stored = self.invariants.iter().map(|one| {
            let findings = one
                .findings
                .iter()
                .map(|found| stored_finding(&one.id, found));
            json!({
                "id": one.id,
                "verdict": one.verdict,
                "reason": one.reason,
                "exercised": one.exercised,
                "unchecked": one.unchecked,
                "findings_total": self.findings_total.get(&*one.id).unwrap_or(&0),
                "findings": Vec::from_iter(findings),
            })
        });
        let mut fields = serializer.serialize_struct("Audit", 11)?;
        fields.serialize_field("verdict", &self.verdict)?;
        fields.serialize_field("invariants", &Vec::from_iter(stored))?;
        fields.serialize_field("nodes", &self.nodes)?;
        fields.serialize_field("canaries", &self.canaries)?;
        fields.serialize_field("nonces", &self.nonces)?;
        fields.serialize_field("scanned", &self.scanned)?;
        fields.serialize_field("cuts", &self.cuts)?;
        fields.serialize_field("gaps", &self.gaps)?;
        fields.serialize_field("past", &self.evidence)?;
        fields.serialize_field("unknown_format", &self.unknown_format)?;
        let uncheckable = Vec::from_iter(self.uncheckable.iter().map(|id| id.as_str()));
        fields.serialize_field("uncheckable", &uncheckable)?;
        fields.end()
    }
}

fn stored_finding(invariant: &str, found: &Violation) -> serde_json::Value {
    let mut stored = json!({
        "invariant": invariant,
        "anomaly": found.anomaly,
        "spot": spot(&found.location),
        "explanation": found.explanation,
        "places": found.places,
        "also": Vec::from_iter(found.also.iter().map(spot)),
    });
    if let Some(log_line) = &found.said {
        stored["said"] = json!(log_line);
    }
    stored
}

fn spot(location: &Location) -> serde_json::Value {
    let mut spot = json!({
        "node": location.node,
        "place": location.place,
        "path": location.file.as_deref().unwrap_or_default(),
        "offset": location.offset,
        "index": location.log_index,
    });
    let known = [
        ("key_id", location.key_id.map(u64::from)),
        ("key", location.key),
        ("op", location.op),
    ];
    for (name, value) in known {
        if let Some(value) = value {
            spot[name] = json!(value);
        }
    }
    spot
}

/// Sums the counts for one [`Place`] across `nodes`.
pub(crate) fn total(nodes: &[NodeAudit], place: Place) -> EnvelopeCounts {
    let mut total = EnvelopeCounts::default();
    for counts in nodes.iter().filter_map(|node| node.places.get(&place)) {
        total.add(counts);
    }
    total
}

/// Formats a table of counts, then each invariant with its first violations, and finally the overall verdict.
impl fmt::Display for Audit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if !self.nodes.is_empty() {
            writeln!(
                f,
                "node  location    envelopes  decrypted   failed  plaintext: allowed  leaked  metadata"
            )?;
        }
        for node in &self.nodes {
            for (place, counts) in &node.places {
                let failed: u64 = counts.failed.values().sum();
                writeln!(
                    f,
                    "{:<5} {place:<10} {:>10} {:>10} {failed:>8} {:>19} {:>7} {:>9}",
                    node.node,
                    counts.envelopes,
                    counts.opened,
                    counts.allowed_plaintext,
                    counts.forbidden_plaintext,
                    counts.bare
                )?;
            }
        }
        if let Some(canaries) = &self.canaries {
            writeln!(
                f,
                "canaries: {} planted, {} found encrypted, {} found in plaintext ({} leaked)",
                grouped(canaries.planted),
                grouped(canaries.seen_sealed),
                grouped(canaries.seen_in_bytes.max(canaries.seen_in_rows)),
                grouped(canaries.seen_by_wrong)
            )?;
        }
        writeln!(
            f,
            "scanned: {}, {}; {}",
            counted(self.scanned.files, "file"),
            counted(self.scanned.bytes, "byte"),
            counted(self.nonces, "distinct nonce")
        )?;
        for cut in &self.cuts {
            writeln!(f, "truncated: {cut}")?;
        }
        if let Some(evidence) = self.evidence.as_ref().filter(|_| self.nodes.is_empty()) {
            writeln!(
                f,
                "collected during the run: {}",
                counted(evidence.copies, "disk copy")
            )?;
        } else if let Some(evidence) = &self.evidence {
            writeln!(
                f,
                "collected during the run: {} with {}, {}, {}, {}",
                counted(evidence.copies, "disk copy"),
                counted(evidence.envelopes, "envelope"),
                counted(evidence.sidecars, "sidecar state"),
                counted(evidence.answers, "admin response"),
                counted(evidence.processes, "process")
            )?;
        }
        for gap in &self.gaps {
            writeln!(f, "not inspected: {gap}")?;
        }
        if let Some(message) = &self.unknown_format {
            writeln!(f, "unknown format: {message}")?;
        }
        for invariant in &self.invariants {
            let (id, verdict) = (&invariant.id, invariant.status());
            let name =
                keyquake_invariants::name(id).map_or_else(String::new, |name| format!("({name}) "));
            let reason = if invariant.verdict == Verdict::Inconclusive
                && Invariant::is_among(id, &self.uncheckable)
            {
                "Unknown format; see above"
            } else {
                &invariant.reason
            };
            writeln!(f, "{id:<19} {verdict:<13} {name}{reason}")?;
            for item in &invariant.unchecked {
                writeln!(f, "  Not checked: {item}")?;
            }
            let mut shown = 0;
            for (index, violation) in invariant.findings.iter().enumerate() {
                if index < SHOWN_MAX || is_first_in_scope(&invariant.findings[..index], violation) {
                    writeln!(f, "  {violation}")?;
                    shown += 1;
                }
            }
            let total = self.findings_total.get(&**id).copied().unwrap_or_default();
            if total > shown {
                writeln!(f, "  and {} more", total - shown)?;
            }
        }
        write!(f, "{}", self.verdict)
    }
}
