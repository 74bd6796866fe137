//! Decides the comparison of a symptom. The first rule that applies names the result and the next trial.
//!
//! A symptom that the previous release has under any plan is old. It passes once the candidate's trials refute a large
//! rise over this plan's own rate. Any other symptom is new, and passes only if it is rare and not harm.
//!
//! A new deterministic bug takes about seven trials per build. Without a record, an old one takes one trial of the
//! previous release, or three if the plan is not built in, has a race, or `rounds` is set.

use super::odds::PairEvidence;
use super::samples::{PlanSamples, USUAL_LEAD};
use super::symptom::ComparisonResult::{PreExisting, Rare, Regression, Undecided, Waived};
use super::symptom::NextStep::{Candidate, Isolation, Pair, Previous};
use super::symptom::{ComparisonResult, NextStep, SymptomComparison};

/// Above this suspicion, the builds alternate, because only pairs of trials can confirm a regression.
pub const SUSPECT: f64 = 8.0;
/// A new violation is rare once both builds have run this many trials for each occurrence.
const TRIALS_FOR_RARE: usize = 4;

/// What all plans together show about a symptom.
#[derive(Clone, Copy, Default)]
pub(super) struct Pooled {
    pub pairs: PairEvidence,
    /// Whether the previous release has violated the same invariant, or host load can cause the violation.
    pub may_be_old: bool,
    /// Whether the previous release has been shown to always have the violation under some plan.
    pub is_deterministic: bool,
    /// Whether the candidate has repeatedly failed to start without a known reason, and the previous release never.
    pub has_new_blank_trials: bool,
}

/// Everything that the rules may look at.
pub(super) struct SymptomCase<'a> {
    pub one: &'a SymptomComparison,
    pub plan: &'a PlanSamples,
    pub pooled: Pooled,
    /// The odds that confirm a regression.
    pub threshold: f64,
}

impl SymptomCase<'_> {
    pub fn decide(&self) -> (ComparisonResult, Option<NextStep>) {
        let (one, pooled) = (self.one, self.pooled);
        let is_new = one.violation.is_some() && !one.is_old;
        let (result, next) = match () {
            () if self.may_be_load() => (Undecided, Some(Isolation)),
            () if self.is_worse() => (Regression, None),
            () if is_new && !self.is_rare() => (Undecided, Some(Pair)),
            () if is_new && pooled.may_be_old && !one.is_harmful => (Rare, None),
            () if is_new || pooled.has_new_blank_trials => (Undecided, Some(Previous)),
            () if self.seems_wider() => (Undecided, Some(self.next_step())),
            () if self.is_usual()
                || self.is_moot()
                || self.is_single_stop()
                || one.to_refute == 0 =>
            {
                (PreExisting, None)
            }
            () if self.is_unsuspected() => (PreExisting, Some(self.next_step())),
            () if one.previous.is_always() => (Undecided, Some(Previous)),
            () => (Undecided, Some(self.next_step())),
        };
        if one.waiver.is_some() && result >= Undecided {
            // One trial of the previous release shows whether the waiver is needed at all.
            return (Waived, next.filter(|_| self.plan.previous.is_empty()));
        }
        (result, next)
    }

    /// A new or worse symptom that host load can cause proves nothing until its plan has run alone.
    fn may_be_load(&self) -> bool {
        self.one.may_be_load && (self.is_worse() || !self.one.is_old && !self.is_single_stop())
    }

    /// A sequential test confirms that the symptom is more frequent, under this plan or pooled over all, or that its
    /// damage is greater.
    fn is_worse(&self) -> bool {
        let own = self.one.pairs.ratio();
        own >= self.threshold
            || own > 1.0 && self.pooled.pairs.ratio() >= self.threshold
            || self.one.wider.is_some_and(|odds| odds >= self.threshold)
    }

    fn is_rare(&self) -> bool {
        let (candidate, previous) = (self.one.candidate, self.one.previous);
        (self.one.repeats + 1).min(previous.trials) >= TRIALS_FOR_RARE * candidate.shown
    }

    /// The extents of an infrequent violation would take too long to compare.
    fn seems_wider(&self) -> bool {
        self.one.wider.is_some() && self.one.candidate.leads_by(1)
    }

    /// The symptom cannot have become much more frequent. One trial shows that, unless it may have won a race.
    fn is_usual(&self) -> bool {
        let previous = self.one.previous;
        previous.leads_by(USUAL_LEAD)
            || previous.is_always() && (self.plan.is_repeatable || self.pooled.is_deterministic)
    }

    /// Both builds have the symptom under a plan that neither completes, and that is therefore reported as not tested.
    /// Such trials are the longest, so only harm is worth a comparison of rates.
    fn is_moot(&self) -> bool {
        let is_untested = self.plan.is_hopeless() && self.plan.conclusive() == 0;
        is_untested && self.one.previous.shown > 0 && !self.one.is_harmful
    }

    /// Both builds have the symptom under this plan, and nothing points to a rise. If time runs out before the trials
    /// refute one, blocking would reject most builds of a store that has many intermittent bugs.
    fn is_unsuspected(&self) -> bool {
        let one = self.one;
        one.previous.shown > 0
            && one.suspicion <= SUSPECT
            && !one.candidate.is_always()
            && one.failure.is_none()
    }

    /// The previous release runs only if the candidate looks worse, or if the symptom recurs and its old rate is unknown.
    fn next_step(&self) -> NextStep {
        let one = self.one;
        let looks_worse = one.suspicion > SUSPECT || self.seems_wider() && one.repeats > 0;
        let is_unknown = one.previous.trials <= one.repeats && one.candidate.shown > 1;
        if looks_worse || is_unknown {
            Pair
        } else {
            Candidate(one.to_refute.max(1))
        }
    }

    fn is_single_stop(&self) -> bool {
        self.one.violation.is_none() && self.one.candidate.shown == 1
    }
}

#[cfg(test)]
mod tests;
