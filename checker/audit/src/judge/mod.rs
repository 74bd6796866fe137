//! From looks at the disks to one verdict per invariant.
//!
//! `auditor` shows every [`Look`] to all [`INVARIANTS`]. Each is a file, and says at the end what its verdict rests on.

mod agree;
mod auditor;
mod available;
mod barrier;
mod boundary;
mod catch_up;
mod converged;
mod differences;
mod epoch;
mod facts;
mod keys_secret;
pub(crate) mod nonce;
mod nonce_form;
mod nonempty;
mod one_way;
mod open;
mod order;
mod plain;
mod registry;
mod replicas;
mod retire;
mod rollback;
mod rollout;
mod rotate;
mod sidecar_durable;
mod sidecar_mono;
mod versions;

use std::collections::BTreeMap;

use keyquake_formats::canary::CANARY_BYTES;
use keyquake_invariants::Invariant;
use keyquake_judge::{InvariantVerdict, Place, Verdict};

use crate::finding::Findings;
use crate::look::{Clock, Known, Look, Missing, Need, Occurrence, Reader, Tally};
use crate::nonces::NonceSet;
use crate::report::{Audit, EvidenceCounts};
use crate::scan::Needles;
use crate::subject::{AuditError, Subject};
use auditor::Auditor;
use facts::Facts;
use versions::Versions;

/// Every invariant that disks show, in the order of reports.
const INVARIANTS: &[DiskInvariant] = &[
    available::INVARIANT,
    converged::INVARIANT,
    plain::INVARIANT,
    nonce::INVARIANT,
    nonce_form::INVARIANT,
    open::INVARIANT,
    boundary::INVARIANT,
    agree::INVARIANT,
    sidecar_durable::INVARIANT,
    keys_secret::INVARIANT,
    order::INVARIANT,
    sidecar_mono::INVARIANT,
    epoch::INVARIANT,
    registry::INVARIANT,
    rotate::INVARIANT,
    retire::INVARIANT,
    one_way::INVARIANT,
    rollout::GATE,
    rollout::INERT,
    rollout::IDEMPOTENT,
    rollout::STARTUP_ROTATE,
    barrier::INVARIANT,
    nonempty::INVARIANT,
];

/// The id of [`converged`], which is judged in several files.
const CONVERGED: Invariant = Invariant::Conv;

/// An invariant, and what judges it.
struct DiskInvariant {
    id: Invariant,
    /// If one of these is missing, the invariant can be broken, and not valid.
    needs: &'static [Need],
    judge: fn(&Known<'_>, &mut Findings) -> Box<dyn Judge>,
}

trait Judge {
    /// Takes the next look at a node.
    fn see(&mut self, _look: &Look<'_>, _findings: &mut Findings) {}

    /// Takes a canary or bare key that stands in a file where it must not be.
    fn occurs(&mut self, _found: &Occurrence<'_>, _findings: &mut Findings) {}

    /// Adds the findings that only all looks together show, and says what the verdict rests on.
    fn verdict(&mut self, all: &mut Gathered<'_>) -> Basis;
}

/// An invariant that is judged once all looks are over.
impl<F: FnMut(&mut Gathered<'_>) -> Basis> Judge for F {
    fn verdict(&mut self, all: &mut Gathered<'_>) -> Basis {
        self(all)
    }
}

/// The reason of a valid verdict, or why there can't be any verdict; `None` if the disks are not about the
/// invariant.
type Basis = Option<Result<String, String>>;

/// The result of all looks.
struct Gathered<'a> {
    known: &'a Known<'a>,
    /// By Raft group.
    clocks: BTreeMap<u64, Clock>,
    tally: Tally,
    /// Different pairs of key and nonce.
    nonces: u64,
    facts: Facts,
    findings: Findings,
}

/// Audits a cluster. Reads only: nothing that belongs to it is written or locked.
///
/// # Errors
/// [`AuditError`] if nothing could be looked at. What can't be looked at on its own is a gap
/// in the audit, not an error.
pub fn audit(subject: &Subject) -> Result<Audit, AuditError> {
    audit_remembering(subject, &mut NonceSet::default())
}

/// The same for one of several audits of a cluster: `nonces` holds those that the earlier audits found,
/// and this one adds its own. ENC-NONCE is judged over all of them.
///
/// # Errors
/// As [`audit`]. The nonces found until then stay in `nonces`.
pub fn audit_remembering(subject: &Subject, nonces: &mut NonceSet) -> Result<Audit, AuditError> {
    if subject.nodes.is_empty() {
        return Err(AuditError::NoNodes);
    }
    let mut missing = Missing::default();
    let kek = missing.look_for(subject)?;
    let mut known = Known::read(subject, kek.as_ref(), &mut missing);
    known.earlier_reuses = nonces.reuses();
    let needles = Needles::new(subject.canaries.as_ref(), known.secrets(kek.as_ref()));
    Ok(Auditor::new(Reader::new(&known, &needles, nonces, missing)).audit())
}

fn conclude(mut all: Gathered<'_>, judges: &mut [Box<dyn Judge>], versions: &Versions) -> Audit {
    let bases = judges.iter_mut().map(|judge| judge.verdict(&mut all));
    let bases = Vec::from_iter(bases);
    let judged = INVARIANTS.iter().zip(bases);
    let invariants = judged.filter_map(|(invariant, basis)| all.judged(invariant, basis));
    let invariants = Vec::from_iter(invariants);
    let (known, tally) = (all.known, &all.tally);
    let canaries = known.subject.canaries.as_ref();
    Audit {
        verdict: invariants
            .iter()
            .map(|audited| audited.verdict)
            .max()
            .unwrap_or(Verdict::Inconclusive),
        invariants,
        findings_total: all.findings.totals(),
        canaries: canaries.map(|_| tally.canary_counts(known)),
        nonces: all.nonces,
        evidence: all.evidence_counts(),
        never_stored: tally.never_stored(known),
        written_twice: versions.written_twice(known.planted()),
        gaps: tally
            .missing
            .all()
            .chain(&tally.end.gaps)
            .cloned()
            .collect(),
        nodes: all.tally.end.nodes,
        scanned: all.tally.scanned,
        cuts: all.tally.end.cuts,
    }
}

impl Gathered<'_> {
    /// Violated if there are findings; else inconclusive if the basis is an error, or if something is missing.
    fn judged(&self, invariant: &DiskInvariant, basis: Basis) -> Option<InvariantVerdict> {
        let found = self.findings.of(invariant.id);
        let (verdict, reason) = match basis {
            _ if found.findings > 0 => {
                let places = count(found.places, "place");
                let causes = count(found.findings, "cause");
                (
                    Verdict::Violated,
                    format!("broken in {places}, by {causes}"),
                )
            }
            Some(Err(reason)) => (Verdict::Inconclusive, reason),
            Some(Ok(reason)) => match self.tally.not_looked_at(invariant.needs) {
                Some(gap) => (Verdict::Inconclusive, gap),
                None => (Verdict::Valid, reason),
            },
            None => return None,
        };
        Some(InvariantVerdict {
            id: invariant.id.into(),
            verdict,
            reason,
            findings: found.kept,
        })
    }

    /// The numbers of envelopes on the final disks, and of those that opened.
    fn envelopes(&self) -> (u64, u64) {
        let places = [
            Place::Tables,
            Place::Log,
            Place::Snapshots,
            Place::TableLogs,
            Place::Deleted,
        ];
        let totals = places.map(|place| self.tally.total(place));
        let envelopes = totals.iter().map(|counts| counts.envelopes).sum();
        (envelopes, totals.iter().map(|counts| counts.opened).sum())
    }

    /// Whether anything is encrypted, or has to be.
    fn is_sealing(&self) -> bool {
        self.known.storage_cutover > 0 || self.envelopes().0 > 0
    }

    /// Whether the files of a store that encrypts them by itself are large enough for the values that must be in them. No
    /// more can be told of them: what is sealed looks like any other bytes.
    fn room_for_values(&self) -> Result<String, String> {
        let living = self.tally.canary_counts(self.known).living;
        let (needed, bytes) = (living * CANARY_BYTES as u64, self.tally.data_bytes);
        let text = format!(
            "the encrypted files have {bytes} bytes, for {living} values that must be in them"
        );
        match living {
            0 => Err("no value is known to be on the disks: the scan proves nothing".to_owned()),
            _ if bytes < needed => Err(format!("{text}: they must be somewhere else")),
            _ => Ok(text),
        }
    }

    /// Whether there were sidecars during the run that are not among the evidence, or keys that nothing can open.
    fn may_have_missed_sidecars(&self) -> bool {
        let states = &self.known.states;
        let lost = self
            .known
            .evidence()
            .is_some_and(|all| !all.index.lost.is_empty());
        let had_sidecars = self.known.sidecars().next().is_some();
        states.count() == 0 && had_sidecars && lost
            || states.keys_max() > 0 && self.tally.missing.has_no_kek()
    }

    /// The size of the evidence that was looked at; `None` without any.
    fn evidence_counts(&self) -> Option<EvidenceCounts> {
        let index = &self.known.evidence()?.index;
        let has_copies = index.collections.iter().any(|one| !one.nodes.is_empty());
        let is_empty = !has_copies && index.sidecars.is_empty() && index.loads.is_empty();
        let in_copies = self.tally.in_copies();
        (!is_empty).then(|| EvidenceCounts {
            envelopes: in_copies.envelopes,
            opened: in_copies.opened,
            sidecars: self.known.states.count() as u64,
            processes: index.loads.len() as u64,
            key_entries: self.facts.key_entries.len() as u64,
            registry_rows: self.facts.registered.len() as u64,
            ..self.tally.evidence.clone()
        })
    }
}

/// The basis of a verdict, if there was anything to look at.
fn some(count: u64, else_reason: &str, reason: impl FnOnce() -> String) -> Result<String, String> {
    match count {
        0 => Err(else_reason.to_owned()),
        _ => Ok(reason()),
    }
}

/// "1 place", "2 places".
fn count(number: u64, noun: &str) -> String {
    let plural = if number == 1 { "" } else { "s" };
    format!("{number} {noun}{plural}")
}
