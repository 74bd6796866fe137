//! Checks the invariants against the disks and produces one verdict per invariant.
//!
//! `auditor` passes every [`DiskSnapshot`] to the checkers in [`INVARIANTS`]. Each checker has its own file. After the
//! last snapshot, it returns a summary of what it checked.

mod agree;
mod auditor;
mod available;
mod barrier;
mod basis;
mod boundary;
mod catch_up;
mod converged;
mod differences;
mod epoch;
mod facts;
mod key_versions;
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
mod retired_keys;
mod rewrap;
mod rewrite;
mod rollback;
mod rollout;
mod rotate;
mod rotate_listed;
mod sidecar_durable;
mod sidecar_mono;
mod versions;

use std::collections::BTreeMap;

use keyquake_formats::canary::CANARY_BYTES;
use keyquake_invariants::Invariant;
use keyquake_record::{InvariantVerdict, Place, Verdict, counted};

use crate::inspect::{
    Clock, DiskSnapshot, Known, ListedRound, Missing, Need, Occurrence, Reader, Tally,
};
use crate::nonces::NonceSet;
use crate::report::{Audit, EvidenceCounts};
use crate::scan::Needles;
use crate::subject::{AuditError, Subject};
use crate::violation::Violations;
use auditor::Auditor;
use basis::Basis;
use facts::Facts;
use versions::Versions;

/// The invariants that can be checked on disk, in report order.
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
    retired_keys::GONE,
    retired_keys::READABLE,
    retired_keys::PERMANENT,
    rewrap::NEW,
    rewrap::SAME,
    rewrite::INVARIANT,
    rollout::GATE,
    rollout::INERT,
    rollout::IDEMPOTENT,
    rollout::STARTUP_ROTATE,
    barrier::INVARIANT,
    nonempty::INVARIANT,
];

/// The invariant that [`converged`] checks. Its checks are spread over several files, which share this constant.
const CONVERGED: Invariant = Invariant::Conv;

/// An invariant and the constructor of its checker.
struct DiskInvariant {
    id: Invariant,
    /// The inputs required for a `Valid` verdict. If any is missing, the verdict is either violated or inconclusive.
    needs: &'static [Need],
    new_checker: fn(&Known<'_>, &mut Violations) -> Box<dyn InvariantChecker>,
}

trait InvariantChecker {
    /// Processes the next disk snapshot.
    fn see(&mut self, _disk: &DiskSnapshot<'_>, _findings: &mut Violations) {}

    /// Processes the next envelope listings, which replace the disk snapshots if the store has its own format.
    fn listed(&mut self, _round: &ListedRound<'_>, _findings: &mut Violations) {}

    /// Processes a canary or an unwrapped key that the scan found in a forbidden location.
    fn occurs(&mut self, _found: &Occurrence<'_>, _findings: &mut Violations) {}

    /// Adds the violations that depend on all disk snapshots, and returns what was checked. Returns `None` if the
    /// invariant does not apply to these disks.
    fn verdict(&mut self, all: &mut AuditState<'_>) -> Option<Basis>;
}

/// Lets a function act as a checker that runs only after all disk snapshots have been read.
impl<F: FnMut(&mut AuditState<'_>) -> Option<Basis>> InvariantChecker for F {
    fn verdict(&mut self, all: &mut AuditState<'_>) -> Option<Basis> {
        self(all)
    }
}

/// The data accumulated from all disk snapshots.
struct AuditState<'a> {
    known: &'a Known<'a>,
    /// The mapping from row timestamps to log indexes for each Raft group.
    clocks: BTreeMap<u64, Clock>,
    tally: Tally,
    /// The number of distinct (key, nonce) pairs.
    nonces: u64,
    facts: Facts,
    findings: Violations,
}

/// Returns the invariants that an audit can decide, in report order.
pub fn audited_invariants() -> impl Iterator<Item = Invariant> {
    INVARIANTS.iter().map(|invariant| invariant.id)
}

/// Audits a cluster's disks without modifying or locking any of its files.
///
/// # Errors
/// Returns [`AuditError`] if the audit cannot run at all. An individual unreadable file is not an error, and is
/// listed in [`Audit::gaps`].
pub fn audit(subject: &Subject) -> Result<Audit, AuditError> {
    audit_with_nonces(subject, &mut NonceSet::default())
}

/// Like [`audit`], but for one of several audits of the same cluster.
///
/// `nonces` holds the nonces from earlier audits, and this audit adds its own. ENC-NONCE is checked across all of
/// them.
///
/// # Errors
/// Fails like [`audit`]. Nonces found before the error remain in `nonces`.
pub fn audit_with_nonces(subject: &Subject, nonces: &mut NonceSet) -> Result<Audit, AuditError> {
    if subject.nodes.is_empty() {
        return Err(AuditError::NoNodes);
    }
    let mut missing = Missing::default();
    let kek = missing.check_inputs(subject)?;
    let mut known = Known::read(subject, kek.as_ref(), &mut missing);
    known.earlier_reuses = nonces.reuses();
    let needles = Needles::new(subject.canaries.as_ref(), known.secrets());
    Ok(Auditor::new(Reader::new(&known, &needles, nonces, missing)).audit())
}

fn conclude(
    mut all: AuditState<'_>,
    checkers: &mut [Box<dyn InvariantChecker>],
    versions: &Versions,
) -> Audit {
    let bases = checkers.iter_mut().map(|checker| checker.verdict(&mut all));
    let bases = Vec::from_iter(bases);
    let results = INVARIANTS.iter().zip(bases);
    let invariants = results.filter_map(|(invariant, basis)| all.build_verdict(invariant, basis));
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
        is_listed: all.check_listings().is_some(),
        evidence: all.evidence_counts(),
        never_stored: tally.never_stored(known),
        written_twice: versions.written_twice(known.planted()),
        gaps: tally
            .missing
            .all()
            .chain(&tally.end.gaps)
            .cloned()
            .collect(),
        unknown_format: tally.unknown_formats.message(),
        uncheckable: audited_invariants()
            .filter(|id| tally.unknown_formats.affect(*id))
            .collect(),
        nodes: all.tally.end.nodes,
        scanned: all.tally.scanned,
        cuts: all.tally.end.cuts,
    }
}

impl AuditState<'_> {
    /// Builds an invariant's verdict. It is violated if there are violations, and otherwise inconclusive if `basis` is
    /// an error or a required input is missing or in an unknown format.
    fn build_verdict(
        &self,
        invariant: &DiskInvariant,
        basis: Option<Basis>,
    ) -> Option<InvariantVerdict> {
        let found = self.findings.of(invariant.id);
        // A violation proves that the invariant was exercised, even if its usual subject did not occur.
        let exercised = basis
            .as_ref()
            .map_or(0, |basis| basis.exercised)
            .max(found.findings);
        let unchecked = basis
            .as_ref()
            .map_or(Vec::new(), |basis| basis.unchecked.clone());
        let formats = &self.tally.unknown_formats;
        let unknown = formats.message().filter(|_| formats.affect(invariant.id));
        let (verdict, reason) = match basis.map(|basis| unknown.map_or(basis.reason, Err)) {
            _ if found.findings > 0 => {
                let location_count = counted(found.places, "location");
                let violations = counted(found.findings, "violation");
                (
                    Verdict::Violated,
                    format!("{violations} in {location_count}"),
                )
            }
            Some(Err(reason)) => (Verdict::Inconclusive, reason),
            Some(Ok(reason)) => match self.tally.coverage_gap(invariant.needs) {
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
            exercised: Some(exercised),
            unchecked,
        })
    }

    /// Returns the number of envelopes on the final disks, and the number that were decrypted.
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

    /// Checks that the envelope listings are complete. Returns `None` if the store has no command that lists them.
    fn check_listings(&self) -> Option<Result<(), String>> {
        self.known.store_keys()?.listings.as_ref()?;
        Some(self.tally.listings.check(self.known))
    }

    /// Returns whether the cluster has encrypted any data, or is expected to have done so.
    fn is_encrypting(&self) -> bool {
        self.known.storage_cutover > 0 || self.envelopes().0 > 0
    }

    /// For a store with its own encryption format, checks that the files are large enough to hold the expected values.
    /// Nothing more can be verified, because the ciphertext looks like random bytes.
    fn check_size_for_values(&self) -> Result<String, String> {
        let living = self.tally.canary_counts(self.known).living;
        let (needed, bytes) = (living * CANARY_BYTES as u64, self.tally.data_bytes);
        let text = format!(
            "the store's encrypted files total {} and must hold {}",
            counted(bytes, "byte"),
            counted(living, "expected value")
        );
        match living {
            0 => Err("No value is known to be on disk, so the scan proves nothing".to_owned()),
            _ if bytes < needed => Err(format!(
                "The scanned files are too small to hold the data, so the store keeps it elsewhere: {text}"
            )),
            _ => Ok(text),
        }
    }

    /// Returns whether sidecars existed during the run but are missing from the evidence, or whether there are keys
    /// but no KEK to unwrap them.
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

    /// Returns how much evidence was inspected, or `None` if there was none.
    fn evidence_counts(&self) -> Option<EvidenceCounts> {
        let index = &self.known.evidence()?.index;
        let has_copies = index.collections.iter().any(|one| !one.nodes.is_empty());
        let is_empty = !has_copies && index.sidecars.is_empty() && index.loads.is_empty();
        let in_copies = self.tally.in_copies();
        (!is_empty).then(|| EvidenceCounts {
            envelopes: in_copies.envelopes,
            opened: in_copies.opened,
            opened_v2: in_copies.opened_v2,
            sidecars: self.known.states.count() as u64,
            processes: index.loads.len() as u64,
            key_entries: self.facts.key_entries.len() as u64,
            registry_rows: self.facts.registered.len() as u64,
            ..self.tally.evidence.clone()
        })
    }
}
