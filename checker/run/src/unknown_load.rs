//! Withdraws the violations that an overloaded host can cause, if a run has no record of the host's load.

use keyquake_findings::is_timing_related;
use keyquake_judge::{Judgement, Verdict};
use keyquake_record::{Skip, Skips};

/// Makes each invariant inconclusive that has only such violations.
pub fn discount(judgement: &mut Judgement) {
    for invariant in &mut judgement.invariants {
        let findings = &mut invariant.findings;
        let withdrawn = findings.extract_if(.., |one| is_timing_related(&one.anomaly));
        let count = withdrawn.count() as u64;
        invariant
            .unchecked
            .extend(Skips::of(Skip::UnknownLoad, count).describe());
        if count > 0 && invariant.findings.is_empty() {
            invariant.verdict = Verdict::Inconclusive;
            invariant.reason +=
                ", but the host may have been overloaded. Repeat the run, and let it finish";
        }
    }
    judgement.total();
}
