//! Checks an audit's nonces against those of earlier runs in a nonce registry, and updates the ENC-NONCE verdict.

use keyquake_invariants::Anomaly;
use keyquake_record::{InvariantVerdict, Location, Place, Verdict, counted};

use super::occurrence::{Added, NonceOccurrence, Reuse};
use super::registry::{NonceRegistry, RegistryError};
use super::set::NonceSet;
use crate::checks::nonce::ID;
use crate::report::Audit;
use crate::violation::Violations;

impl Audit {
    /// Adds a run's nonces to a registry, and checks ENC-NONCE against everything that the registry holds for the same
    /// keys. `set` holds the nonces that the run's audits collected.
    ///
    /// # Errors
    /// Returns [`RegistryError`] if the registry fails. Nothing is added in that case, and the audit is unchanged.
    pub fn add_to(
        &mut self,
        registry: &mut NonceRegistry,
        run: &str,
        set: &NonceSet,
    ) -> Result<Added, RegistryError> {
        if set.is_empty() {
            self.fail_comparison(
                "The audit read no nonce, so there was nothing to compare with earlier runs",
            );
            return Ok(Added::default());
        }
        if self.is_listed {
            self.fail_comparison(
                "Nonces cannot be compared across runs, because the `envelopes` command identifies keys only by version",
            );
            return Ok(Added::default());
        }
        let added = registry.add(run, set)?;
        self.add_reuse_findings(set, &registry.reuses_under(set.keys())?);
        Ok(added)
    }

    /// Makes ENC-NONCE inconclusive, unless it is already inconclusive or violated.
    fn fail_comparison(&mut self, reason: &str) {
        let undecided = InvariantVerdict {
            id: ID.into(),
            verdict: Verdict::Inconclusive,
            reason: reason.to_owned(),
            findings: Vec::new(),
            exercised: Some(0),
            unchecked: Vec::new(),
        };
        match self.invariants.iter_mut().find(|one| one.id == ID) {
            Some(one) if one.verdict == Verdict::Valid => *one = undecided,
            Some(_) => {}
            None => self.invariants.push(undecided),
        }
        self.verdict = self.verdict.max(Verdict::Inconclusive);
    }

    /// Adds a violation for each nonce reuse that the registry found for the keys in `set`. Skips the reuses that occur
    /// within `set` itself, because the audit has already reported them.
    fn add_reuse_findings(&mut self, set: &NonceSet, reuses: &[Reuse]) {
        let mut findings = Violations::default();
        for reuse in reuses.iter().filter(|reuse| !set.knows_reuse(&reuse.pair)) {
            add(reuse, &mut findings);
        }
        let broken = findings.of(ID);
        let mut invariants = self.invariants.iter_mut();
        let Some(verdict) = invariants.find(|one| one.id == ID) else {
            return;
        };
        if broken.findings == 0 {
            if verdict.verdict == Verdict::Valid {
                verdict.reason += "; no nonce from an earlier run was reused";
            }
            return;
        }
        let total = self.findings_total.entry(ID.as_str()).or_default();
        *total += broken.findings;
        verdict.findings.extend(broken.kept);
        verdict.verdict = Verdict::Violated;
        verdict.reason = format!(
            "{}, including {} found by comparing with earlier audits",
            counted(*total, "violation"),
            broken.findings
        );
        self.verdict = self.verdict.max(Verdict::Violated);
    }
}

/// Adds a violation at the last occurrence of a reused nonce. The explanation lists the other occurrences.
fn add(reuse: &Reuse, findings: &mut Violations) {
    let Some((last, others)) = reuse.seen.split_last() else {
        return;
    };
    let others: Vec<String> = others.iter().map(NonceOccurrence::to_string).collect();
    let pair = &reuse.pair;
    let explanation = format!(
        "key {} encrypted {} different messages with the same nonce ({}); the last one was found in run {}, \
         and the nonce also occurs in {}",
        pair.key_id,
        reuse.seen.len(),
        pair.nonce(),
        last.run,
        others.join("; ")
    );
    let place = Place::ALL
        .into_iter()
        .find(|place| place.to_string() == last.place);
    let place = place.unwrap_or(Place::Other);
    let location = Location::new(&last.node, place, last.path.as_ref());
    let cause = pair.cause();
    findings.add_by_cause(ID, Anomaly::NonceReused, cause, location, explanation);
}
