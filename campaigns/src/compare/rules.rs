//! Decides the comparison of a symptom. The first rule that applies names the result and the next trial.
//!
//! A comparison blocks the release until the trials speak against a large regression. It stays open beyond that point,
//! and gets more trials while there is time. Blocking on every open comparison would reject most builds of a store
//! that has many intermittent bugs. [New harm](SymptomComparison::is_new_harm) is the exception, and always blocks.
//!
//! A new deterministic bug takes about seven trials per build. An old one takes one trial of the previous release, or
//! three if the plan is not built in, has a race, or `rounds` is set.

use super::odds::PairEvidence;
use super::samples::PlanSamples;
use super::symptom::ComparisonResult::{PreExisting, Rare, Regression, Undecided, Waived};
use super::symptom::NextStep::{Isolation, Pair, Previous};
use super::symptom::{ComparisonResult, NextStep, SymptomComparison};

/// Above this suspicion, a comparison blocks the release.
pub const SUSPECT: f64 = 8.0;
/// The same limit for a symptom that the candidate has shown in every trial. Three equal pairs get below it.
const SUSPECT_IF_ALWAYS: f64 = 0.15;
/// Below this suspicion, a comparison is closed.
const CLEARED: f64 = 0.05;
/// A violation that the previous release has never shown blocks the release until both builds have run this many trials
/// for each occurrence.
const TRIALS_FOR_RARE: usize = 4;
/// A symptom that the previous release has shown in all of this many trials cannot have become much more frequent.
pub(super) const TRIALS_FOR_ALWAYS: usize = 3;

/// What all plans together show about a symptom.
#[derive(Clone, Copy, Default)]
pub(super) struct Pooled {
    pub pairs: PairEvidence,
    pub is_on_previous: bool,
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
        let passing = if pooled.is_on_previous {
            PreExisting
        } else {
            Rare
        };
        let (result, next) = match () {
            () if self.may_be_load() => (Undecided, Some(Isolation)),
            () if self.is_worse() => (Regression, None),
            () if self.is_unrefuted() && !one.previous.is_always() => (Undecided, Some(Pair)),
            () if self.seems_wider() || self.is_unexplained() => (Undecided, Some(Pair)),
            () if self.is_unrefuted() => (Undecided, Some(Previous)),
            () if one.is_new_harm() || pooled.has_new_blank_trials => (Undecided, Some(Previous)),
            () if self.is_settled() || one.suspicion <= CLEARED => (passing, None),
            () if one.failure.is_some() => (Undecided, Some(Pair)),
            () => (passing, Some(Pair)),
        };
        if one.waiver.is_some() && result >= Undecided {
            // One trial of the previous release shows whether the waiver is needed at all.
            return (Waived, next.filter(|_| self.plan.previous.is_empty()));
        }
        (result, next)
    }

    /// A new or worse symptom that host load can cause proves nothing until its plan has run alone.
    fn may_be_load(&self) -> bool {
        self.one.may_be_load
            && (self.is_worse() || !self.pooled.is_on_previous && !self.is_single_stop())
    }

    /// A sequential test confirms that the symptom is more frequent, under this plan or pooled over all, or that its
    /// damage is greater.
    fn is_worse(&self) -> bool {
        let own = self.one.pairs.ratio();
        own >= self.threshold
            || own > 1.0 && self.pooled.pairs.ratio() >= self.threshold
            || self.one.wider.is_some_and(|odds| odds >= self.threshold)
    }

    /// The trials don't speak against a large regression yet.
    fn is_unrefuted(&self) -> bool {
        let SymptomComparison {
            candidate,
            previous,
            suspicion,
            ..
        } = *self.one;
        !self.is_settled()
            && (previous.trials == 0
                || suspicion > SUSPECT
                || candidate.is_always() && (candidate.trials < 2 || suspicion > SUSPECT_IF_ALWAYS))
    }

    /// The extents of an infrequent violation would take too long to compare.
    fn seems_wider(&self) -> bool {
        self.one.wider.is_some() && 2 * self.one.candidate.shown > self.one.candidate.trials
    }

    /// The previous release has never shown the violation, and it is not yet known to be rare.
    fn is_unexplained(&self) -> bool {
        let is_new = self.one.violation.is_some() && !self.pooled.is_on_previous;
        is_new && self.one.depth() < TRIALS_FOR_RARE * self.one.candidate.shown
    }

    /// An old bug needs no confirmation, unless the candidate looks worse or a race could hide that it is.
    fn is_settled(&self) -> bool {
        let (candidate, previous) = (self.one.candidate, self.one.previous);
        let is_no_worse = previous.shown > 0
            && candidate.shown * previous.trials <= previous.shown * candidate.trials;
        self.is_single_stop()
            || is_no_worse && self.plan.is_repeatable
            || previous.is_always()
                && (self.pooled.is_deterministic || previous.trials >= TRIALS_FOR_ALWAYS)
    }

    fn is_single_stop(&self) -> bool {
        self.one.violation.is_none() && self.one.candidate.shown == 1
    }
}

#[cfg(test)]
mod tests;
