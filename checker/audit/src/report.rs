//! The result of an audit, as data and as text.

use std::collections::BTreeMap;
use std::fmt;

use elle_rs::history::{Key, Value};
use keyquake_judge::{Finding, InvariantVerdict, Location, Place, Verdict, WrittenTwice};
use serde::ser::SerializeStruct;
use serde::{Serialize, Serializer};
use serde_json::json;

/// The text shows this many findings of an invariant.
const SHOWN_MAX: usize = 5;

/// The counts of one kind of place on one node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct EnvelopeCounts {
    pub envelopes: u64,
    /// Of these: opened, with the right key and the associated data of their place.
    pub opened: u64,
    /// Envelopes that did not open, by reason.
    pub failed: BTreeMap<&'static str, u64>,
    /// Values and proposals that are allowed in the clear: from before the cutover of their place.
    pub clear_by_right: u64,
    /// Values and proposals that are not allowed in the clear.
    pub clear_by_wrong: u64,
    /// Deleted keys, the store's own bookkeeping, membership changes: always in the clear.
    pub bare: u64,
}

impl EnvelopeCounts {
    pub(crate) fn add(&mut self, other: &EnvelopeCounts) {
        self.envelopes += other.envelopes;
        self.opened += other.opened;
        for (why, count) in &other.failed {
            *self.failed.entry(why).or_default() += count;
        }
        self.clear_by_right += other.clear_by_right;
        self.clear_by_wrong += other.clear_by_wrong;
        self.bare += other.bare;
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct NodeAudit {
    pub node: String,
    pub places: BTreeMap<Place, EnvelopeCounts>,
}

/// Where canaries were found, over all nodes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct CanaryCounts {
    /// Values that the run wrote, or may have written.
    pub planted: u64,
    /// Of these: read back at the end, so that they must be on the disks.
    pub living: u64,
    /// Of those that were read back: found, in the clear or in an envelope that opened.
    pub living_seen: u64,
    /// Seen in the clear by the scan of all bytes.
    pub seen_in_bytes: u64,
    /// Seen in the clear in rows and entries as the engine gives them.
    pub seen_in_rows: u64,
    /// Seen in envelopes that opened.
    pub seen_sealed: u64,
    /// Seen in the clear where they must not be.
    pub seen_by_wrong: u64,
}

/// The size of the scan for canaries and bare keys.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Scanned {
    pub files: u64,
    /// Bytes in them, without holes.
    pub bytes: u64,
}

/// How much of the collected evidence was looked at.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct EvidenceCounts {
    pub copies: u64,
    /// Envelopes seen in them, each as often as it was seen.
    pub envelopes: u64,
    pub opened: u64,
    pub sidecars: u64,
    pub answers: u64,
    pub processes: u64,
    /// Different encryption entries in logs.
    pub key_entries: u64,
    pub registry_rows: u64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Audit {
    /// Violated if any invariant is, else inconclusive if any is, else valid.
    pub verdict: Verdict,
    /// One per invariant that these disks are about.
    pub invariants: Vec<InvariantVerdict>,
    /// By invariant: the number of findings, of which the verdict has the first.
    pub findings_total: BTreeMap<&'static str, u64>,
    pub nodes: Vec<NodeAudit>,
    /// Where the canaries were found; `None` if none are known.
    pub canaries: Option<CanaryCounts>,
    /// Different pairs of key and nonce among the envelopes that opened.
    pub nonces: u64,
    /// The size of the scan for canaries and bare keys.
    pub scanned: Scanned,
    /// Where a file ends in the middle of a record, as a kill or a power loss leaves it. What
    /// follows is no part of the state.
    pub cuts: Vec<String>,
    /// Files that could not be looked at, and why.
    pub gaps: Vec<String>,
    /// The size of the evidence from the run; `None` without any.
    pub evidence: Option<EvidenceCounts>,
    /// Planted values of which no disk has a version; `None` if the store keeps no versions, or not
    /// all disks could be read.
    pub never_stored: Option<NeverStored>,
    /// Values that came back after another one had replaced them; of stores that keep versions.
    pub written_twice: Vec<WrittenTwice>,
}

/// Values that would have a version on the disks if they had been written. Whether they were
/// acknowledged is in the history.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NeverStored {
    /// The time since which every version is kept, in milliseconds since 1970.
    pub since_ms: u64,
    pub values: Vec<(Key, Value)>,
}

impl Audit {
    /// The verdict on one invariant, if these disks are about it.
    pub fn invariant(&self, id: &str) -> Option<&InvariantVerdict> {
        self.invariants.iter().find(|audited| audited.id == id)
    }

    /// The counts of a kind of place, over all nodes.
    pub fn total(&self, place: Place) -> EnvelopeCounts {
        total(&self.nodes, place)
    }
}

/// As `audit.json` has it.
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
                "findings_total": self.findings_total.get(&*one.id).unwrap_or(&0),
                "findings": Vec::from_iter(findings),
            })
        });
        let mut fields = serializer.serialize_struct("Audit", 9)?;
        fields.serialize_field("verdict", &self.verdict)?;
        fields.serialize_field("invariants", &Vec::from_iter(stored))?;
        fields.serialize_field("nodes", &self.nodes)?;
        fields.serialize_field("canaries", &self.canaries)?;
        fields.serialize_field("nonces", &self.nonces)?;
        fields.serialize_field("scanned", &self.scanned)?;
        fields.serialize_field("cuts", &self.cuts)?;
        fields.serialize_field("gaps", &self.gaps)?;
        fields.serialize_field("past", &self.evidence)?;
        fields.end()
    }
}

fn stored_finding(invariant: &str, found: &Finding) -> serde_json::Value {
    let mut stored = json!({
        "invariant": invariant,
        "anomaly": found.anomaly,
        "spot": spot(&found.location),
        "explanation": found.explanation,
        "places": found.places,
        "also": Vec::from_iter(found.also.iter().map(spot)),
    });
    if let Some(said) = &found.said {
        stored["said"] = json!(said);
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

/// The counts of a kind of place, over these nodes.
pub(crate) fn total(nodes: &[NodeAudit], place: Place) -> EnvelopeCounts {
    let mut total = EnvelopeCounts::default();
    for counts in nodes.iter().filter_map(|node| node.places.get(&place)) {
        total.add(counts);
    }
    total
}

/// A table of numbers, a line per invariant with its first findings, the verdict.
impl fmt::Display for Audit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(
            f,
            "node  place       envelopes   opened   failed  clear: by right  by wrong    bare"
        )?;
        for node in &self.nodes {
            for (place, counts) in &node.places {
                let failed: u64 = counts.failed.values().sum();
                writeln!(
                    f,
                    "{:<5} {place:<10} {:>10} {:>8} {failed:>8} {:>16} {:>9} {:>7}",
                    node.node,
                    counts.envelopes,
                    counts.opened,
                    counts.clear_by_right,
                    counts.clear_by_wrong,
                    counts.bare
                )?;
            }
        }
        if let Some(canaries) = &self.canaries {
            writeln!(
                f,
                "canaries: {} planted; seen sealed {}, in the clear {}, of these where they must not be {}",
                canaries.planted,
                canaries.seen_sealed,
                canaries.seen_in_bytes.max(canaries.seen_in_rows),
                canaries.seen_by_wrong
            )?;
        }
        writeln!(
            f,
            "scanned: {} files, {} bytes; {} nonces",
            self.scanned.files, self.scanned.bytes, self.nonces
        )?;
        for cut in &self.cuts {
            writeln!(f, "cut: {cut}")?;
        }
        if let Some(evidence) = &self.evidence {
            writeln!(
                f,
                "on the way: {} copies of disks with {} envelopes, {} sidecars, {} answers, {} processes",
                evidence.copies,
                evidence.envelopes,
                evidence.sidecars,
                evidence.answers,
                evidence.processes
            )?;
        }
        for gap in &self.gaps {
            writeln!(f, "not looked at: {gap}")?;
        }
        for judged in &self.invariants {
            let (id, verdict) = (&judged.id, judged.verdict);
            writeln!(f, "{id:<19} {verdict:<12} {}", judged.reason)?;
            for finding in judged.findings.iter().take(SHOWN_MAX) {
                writeln!(f, "  {finding}")?;
            }
            let shown = judged.findings.len().min(SHOWN_MAX) as u64;
            let total = self.findings_total.get(&**id).copied().unwrap_or_default();
            if total > shown {
                writeln!(f, "  and {} more", total - shown)?;
            }
        }
        write!(f, "{}", self.verdict)
    }
}
