//! Adds what a nonce registry knows to the verdict of an audit.

use keyquake_invariants::Anomaly;
use keyquake_judge::{Location, Place, Verdict};

use super::registry::{NonceRegistry, RegistryError};
use super::set::NonceSet;
use super::sighting::{Added, Reuse, Sighting};
use crate::finding::Findings;
use crate::judge::nonce::ID;
use crate::report::Audit;

impl Audit {
    /// Adds the nonces of a run to a registry (`set` is what its audits filled), and judges
    /// ENC-NONCE over all that the registry knows of the same keys.
    ///
    /// # Errors
    /// [`RegistryError`]: nothing was added, and this audit says no more than before.
    pub fn add_to(
        &mut self,
        registry: &mut NonceRegistry,
        run: &str,
        set: &NonceSet,
    ) -> Result<Added, RegistryError> {
        let added = registry.add(run, set)?;
        self.judge_over(set, &registry.reuses_under(set.keys())?);
        Ok(added)
    }

    /// `reuses` are those under the keys of `set`. What the set knows itself is a finding already.
    fn judge_over(&mut self, set: &NonceSet, reuses: &[Reuse]) {
        let mut findings = Findings::default();
        for reuse in reuses.iter().filter(|reuse| !set.knows_reuse(&reuse.pair)) {
            add(reuse, &mut findings);
        }
        let broken = findings.of(ID);
        let mut invariants = self.invariants.iter_mut();
        let Some(judged) = invariants.find(|one| one.id == ID) else {
            return;
        };
        if broken.findings == 0 {
            if judged.verdict == Verdict::Valid {
                judged.reason += "; none was used for something else in an earlier run";
            }
            return;
        }
        let total = self.findings_total.entry(ID.as_str()).or_default();
        *total += broken.findings;
        judged.findings.extend(broken.kept);
        judged.verdict = Verdict::Violated;
        judged.reason = format!(
            "broken by {total} findings, {} of them over several audits",
            broken.findings
        );
        self.verdict = self.verdict.max(Verdict::Violated);
    }
}

/// Adds a reuse, with the place of the last thing that was sealed, and of the others.
fn add(reuse: &Reuse, findings: &mut Findings) {
    let Some((last, others)) = reuse.seen.split_last() else {
        return;
    };
    let others: Vec<String> = others.iter().map(Sighting::to_string).collect();
    let pair = &reuse.pair;
    let explanation = format!(
        "key {} sealed {} different things under one nonce ({}): here in run {}, and {}",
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
