//! Chooses the next trial of a gate from the evidence so far.
//!
//! After a regression, the gate runs each remaining plan once, and confirms only other frequent new findings.

use std::time::Duration;

use super::status::{PlanStatus, status};
use crate::compare::evidence::{BuildEvidence, PlanEvidence};
use crate::compare::rules::SUSPECT;
use crate::compare::samples::{BuildSide, PlanRole};
use crate::compare::symptom::{ComparisonResult, NextStep, SymptomComparison};

/// Trials that the decision does not need must end within this share of the time limit. The rest is reserved for
/// comparing what they find.
pub const OPTIONAL_SHARE: f64 = 0.9;
/// The same share in a gate with the suite, whose limit also has to allow for a busy host.
pub const SUITE_OPTIONAL_SHARE: f64 = 0.5;
/// A comparison that looks harmless after this many trials per build no longer delays other work.
const PATIENT_DEPTH: usize = 8;

/// The scheduling state of a plan.
#[derive(Clone, Debug, Default)]
pub struct PlanSlot {
    /// The time to allow for one trial.
    pub time: Duration,
    /// The number of conclusive trials that the plan should get on the candidate.
    pub rounds: usize,
    /// The number of trials that must confirm the choice of this form.
    pub trials_for_choice: usize,
    /// Whether the plan shows if the previous release has the [stage](super::stage) that the suite assumes.
    pub checks_stage: bool,
    /// Whether a trial was set aside, and must be repeated in isolation.
    pub must_repeat: bool,
    /// Whether the plan can't run at all.
    pub is_closed: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ScheduledTrial {
    pub position: usize,
    /// The digest of the form.
    pub form: String,
    pub side: BuildSide,
    pub is_alone: bool,
}

pub struct GateSchedule {
    /// One slot for each chosen plan, in the order of the evidence.
    pub slots: Vec<PlanSlot>,
    pub running: Vec<ScheduledTrial>,
    pub limit: Duration,
    /// [`OPTIONAL_SHARE`] or [`SUITE_OPTIONAL_SHARE`].
    pub optional_share: f64,
}

/// The reasons for a trial, most urgent first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Need {
    Stage,
    /// A plan of the gate file has not run yet.
    Listed,
    /// The form of a plan is not settled. That can take several trials in sequence, so they start early.
    Choice,
    /// A built-in plan has not run yet.
    First,
    /// A comparison of harm blocks the release.
    Critical,
    Blocking,
    Retry,
    /// The decision needs the trial, but it would hold up others.
    Last,
    Optional,
    Random,
}

struct Wish {
    need: Need,
    /// Orders wishes of the same need, highest first.
    priority: f64,
    side: BuildSide,
    is_alone: bool,
}

impl Wish {
    fn candidate(need: Need) -> Wish {
        Wish {
            need,
            priority: 1.0,
            side: BuildSide::Candidate,
            is_alone: false,
        }
    }

    fn alone() -> Wish {
        Wish {
            is_alone: true,
            ..Wish::candidate(Need::Last)
        }
    }
}

impl GateSchedule {
    /// Returns the most useful trial that fits into the time limit, and counts it as running.
    pub fn start(&mut self, evidence: &BuildEvidence, elapsed: Duration) -> Option<ScheduledTrial> {
        let regressions: Vec<&SymptomComparison> = evidence.regressions().collect();
        let mut best: Option<(usize, &String, Wish)> = None;
        let chosen = &evidence.plans()[..self.slots.len()];
        for (at, plan) in evidence.plans().iter().enumerate() {
            let position = match plan.samples.role {
                PlanRole::Superseded => chosen
                    .iter()
                    .position(|one| one.samples.name == plan.samples.name)?,
                _ => at,
            };
            let (slot, form) = (&self.slots[position], &plan.samples.plan);
            let running = [BuildSide::Candidate, BuildSide::Previous].map(|side| {
                let all = self.running.iter();
                all.filter(|one| (one.position, &one.form, one.side) == (position, form, side))
                    .count()
            });
            // After a regression the release is blocked anyway. Only look for other obvious regressions, in the plans and
            // workloads that the known ones don't affect.
            let shown = Vec::from_iter(
                regressions
                    .iter()
                    .filter(|known| plan.comparisons.iter().any(|one| one.has_symptom_of(known))),
            );
            let is_affected =
                |one: &SymptomComparison| shown.iter().any(|known| known.may_explain(one));
            if slot.is_closed {
                continue;
            }
            let is_obvious = |one: &&SymptomComparison| {
                one.previous.shown == 0 && 2 * one.candidate.shown > one.candidate.trials
            };
            let compared = (plan.comparisons.iter())
                .filter(|one| regressions.is_empty() || !is_affected(one) && is_obvious(one))
                .filter(|one| is_worth_comparing(one, plan.samples.role))
                .filter_map(|one| for_comparison(one, running));
            let own = (Self::for_plan(plan, slot, evidence.has_previous()))
                .filter(|_| running == [0, 0])
                .filter(|_| {
                    regressions.is_empty()
                        || plan.samples.current().count() < if shown.is_empty() { 2 } else { 1 }
                });
            for wish in compared.chain(own) {
                let share = match wish.need {
                    Need::Optional | Need::Random if !regressions.is_empty() => continue,
                    Need::Optional | Need::Random => self.optional_share,
                    _ => 1.0,
                };
                let is_best = (best.as_ref()).is_none_or(|(.., best)| {
                    (wish.need, best.priority) < (best.need, wish.priority)
                });
                if is_best
                    && (elapsed + slot.time).as_secs_f64() <= share * self.limit.as_secs_f64()
                {
                    best = Some((position, form, wish));
                }
            }
        }
        let (position, form, Wish { side, is_alone, .. }) = best?;
        let trial = ScheduledTrial {
            position,
            form: form.clone(),
            side,
            is_alone,
        };
        self.running.push(trial.clone());
        Some(trial)
    }

    pub fn finish(&mut self, trial: &ScheduledTrial) {
        if let Some(at) = self.running.iter().position(|one| one == trial) {
            self.running.swap_remove(at);
        }
    }

    /// Returns the trial that a plan needs regardless of its findings.
    fn for_plan(
        PlanEvidence { samples, .. }: &PlanEvidence,
        slot: &PlanSlot,
        has_previous: bool,
    ) -> Option<Wish> {
        if samples.role == PlanRole::Superseded {
            return None;
        }
        if slot.must_repeat {
            return Some(Wish::alone());
        }
        let side = if has_previous {
            BuildSide::Previous
        } else {
            BuildSide::Candidate
        };
        if samples.of(side).len() < slot.trials_for_choice {
            return Some(Wish {
                side,
                priority: slot.time.as_secs_f64(),
                ..Wish::candidate(Need::Choice)
            });
        }
        let trials = samples.current().count();
        match status(samples, has_previous) {
            PlanStatus::NotRun if samples.role == PlanRole::Optional => {
                Some(Wish::candidate(Need::Random))
            }
            // Longest first, so that no long trial runs alone at the end.
            PlanStatus::NotRun => Some(Wish {
                priority: slot.time.as_secs_f64(),
                ..Wish::candidate(if slot.checks_stage {
                    Need::Stage
                } else if samples.role != PlanRole::Suite {
                    Need::Listed
                } else {
                    Need::First
                })
            }),
            PlanStatus::Unproven {
                has_attempts_left: true,
                ..
            } => {
                let is_compared = has_previous && samples.role.must_complete();
                // Isolation idles the rest of the host, so plans with several attempts try without it first.
                let concurrent_attempts = if is_compared || samples.role == PlanRole::Suite {
                    3
                } else {
                    0
                };
                let needs_control = is_compared && trials > 1;
                Some(if needs_control && samples.previous.len() < trials {
                    Wish {
                        side: BuildSide::Previous,
                        ..Wish::candidate(Need::Retry)
                    }
                } else if trials < concurrent_attempts {
                    Wish::candidate(Need::Retry)
                } else {
                    Wish::alone()
                })
            }
            PlanStatus::Unreached { next, .. } => next.map(|side| Wish {
                side,
                ..Wish::candidate(Need::Retry)
            }),
            PlanStatus::Tested if samples.role.must_complete() => {
                let rounds = samples.conclusive();
                (rounds < slot.rounds && trials / 2 < slot.rounds).then(|| Wish {
                    // Each clean trial makes it less likely that the plan has missed a frequent bug.
                    priority: (rounds as f64).powi(-3),
                    ..Wish::candidate(Need::Optional)
                })
            }
            _ => None,
        }
    }
}

/// Returns whether a comparison may get more trials. Under a superseded form, only those that block the release do: the
/// chosen form compares the same symptoms, apart from those in its blind spots.
fn is_worth_comparing(one: &SymptomComparison, role: PlanRole) -> bool {
    role != PlanRole::Superseded || one.result >= ComparisonResult::Waived
}

/// Returns the trial that advances a comparison.
fn for_comparison(one: &SymptomComparison, running: [usize; 2]) -> Option<Wish> {
    let ([candidate, previous], next) = (running, one.next?);
    let most_running = match one.previous.trials {
        // The next trial of the previous release may settle the comparison.
        0 => 1,
        trials if next == NextStep::Previous => trials.div_ceil(2),
        // A suspected regression is likely to need several more pairs, so two may run concurrently.
        _ if one.suspicion > SUSPECT => 4,
        _ => 2,
    };
    if one.failure.is_some() || candidate + previous >= most_running {
        return None;
    }
    if next == NextStep::Previous {
        // This may take all the time that is left, so it follows the work that is bounded.
        return Some(Wish {
            side: BuildSide::Previous,
            priority: 1.0 / (2 + one.previous.trials + previous) as f64,
            ..Wish::candidate(Need::Last)
        });
    }
    let side = one.unpaired_side(running);
    let need = match one.result {
        ComparisonResult::Undecided if one.depth() >= PATIENT_DEPTH && one.suspicion < 1.0 => {
            Need::Last
        }
        ComparisonResult::Undecided if one.is_harmful => Need::Critical,
        ComparisonResult::Undecided => Need::Blocking,
        _ => Need::Optional,
    };
    Some(Wish {
        need,
        priority: one.suspicion,
        side,
        // Isolation is unnecessary if the first trials of the previous release show the symptom too.
        is_alone: next == NextStep::Isolation
            && side == BuildSide::Candidate
            && one.previous.trials > 1,
    })
}
