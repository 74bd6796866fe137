//! Chooses the next trial of a gate from the evidence so far.
//!
//! After a regression, the gate runs each remaining plan once, and confirms only other frequent new findings.

use std::time::Duration;

use super::status::{PlanStatus, status};
use crate::compare::evidence::{BuildEvidence, PlanEvidence};
use crate::compare::rules::SUSPECT;
use crate::compare::samples::{BuildSide, PlanRole, PlanSamples, SampleOrigin};
use crate::compare::symptom::{ComparisonResult, NextStep, SymptomComparison};

/// Trials that the decision does not need must end within this share of the time limit. The rest is reserved for
/// comparing what they find.
pub const OPTIONAL_SHARE: f64 = 0.9;
/// The same share in a gate with the suite, whose limit also has to allow for a busy host.
pub const SUITE_OPTIONAL_SHARE: f64 = 0.5;
/// With a record, the default rounds must end within this time. The nightly record finds what is too rare for them.
pub const ROUNDS_WITH_RECORD: Duration = Duration::from_secs(4 * 60);
/// The most concurrent trials that confirm a regression.
const CONFIRMING: usize = 8;

/// The scheduling state of a plan.
#[derive(Clone, Debug, Default)]
pub struct PlanSlot {
    /// The time to allow for one trial.
    pub time: Duration,
    /// The number of conclusive trials that the plan should get on the candidate.
    pub rounds: usize,
    /// Whether the plan shows if the previous release has the [stage](super::stage) that the suite assumes.
    pub checks_stage: bool,
    /// Whether a trial was set aside, and must be repeated in isolation.
    pub must_repeat: bool,
    /// Whether the previous release must run, because the baseline does not apply to this host or form.
    pub needs_reference: bool,
    /// See [`GatePlan::is_heavy`](super::plans::GatePlan::is_heavy).
    pub is_heavy: bool,
    /// Whether the plan can't run at all.
    pub is_closed: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ScheduledTrial {
    pub position: usize,
    /// The digest of the form.
    pub digest: String,
    pub side: BuildSide,
    pub is_alone: bool,
    /// The ID of the finding that the trial is to confirm, and at which it ends.
    pub awaited: Option<String>,
}

pub struct GateSchedule {
    /// One slot for each chosen plan, in the order of the evidence.
    pub slots: Vec<PlanSlot>,
    pub running: Vec<ScheduledTrial>,
    /// The most concurrent trials of heavy plans.
    pub heavy_max: usize,
    pub limit: Duration,
    /// The time by which additional rounds must end.
    pub rounds_limit: Duration,
    /// The same for optional random trials.
    pub random_limit: Duration,
}

/// The reasons for a trial, most urgent first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Need {
    Stage,
    /// A plan of the gate file has not run yet.
    Listed,
    /// A symptom looks like a regression.
    Confirmation,
    /// A built-in plan has not run yet.
    First,
    /// A comparison blocks the release.
    Blocking,
    Retry,
    /// The decision needs the trial, but it would hold up others.
    Last,
    /// An old symptom may have become more frequent, but nothing points to that.
    Refutation,
    Round,
    Random,
}

struct Wish {
    need: Need,
    /// Orders wishes of the same need, highest first.
    priority: f64,
    side: BuildSide,
    is_alone: bool,
    awaited: Option<String>,
}

impl Wish {
    fn candidate(need: Need) -> Wish {
        Wish {
            need,
            priority: 1.0,
            side: BuildSide::Candidate,
            is_alone: false,
            awaited: None,
        }
    }

    fn previous(need: Need) -> Wish {
        Wish {
            side: BuildSide::Previous,
            ..Wish::candidate(need)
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
        let unexplained = Vec::from_iter(
            evidence
                .comparisons()
                .filter(|one| one.next == Some(NextStep::Previous) && !one.is_old),
        );
        let heavy = self
            .running
            .iter()
            .filter(|one| self.slots[one.position].is_heavy)
            .count();
        let mut best: Option<(usize, &String, Wish)> = None;
        let chosen = &evidence.plans()[..self.slots.len()];
        for (at, plan) in evidence.plans().iter().enumerate() {
            let position = match plan.samples.role {
                PlanRole::Superseded => chosen
                    .iter()
                    .position(|one| one.samples.name == plan.samples.name),
                _ => Some(at),
            };
            // The record also has the plans of other shards.
            let Some(position) = position.filter(|at| !self.slots[*at].is_closed) else {
                continue;
            };
            let (slot, digest) = (&self.slots[position], &plan.samples.plan);
            let running = BuildSide::BOTH.map(|side| {
                let all = self.running.iter();
                all.filter(|one| (one.position, &one.digest, one.side) == (position, digest, side))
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
            let compared = (plan.comparisons.iter())
                .filter(|one| regressions.is_empty() || !is_affected(one) && one.is_obvious())
                .filter_map(|one| for_comparison(one, running));
            let own = (Self::for_plan(plan, slot, evidence.has_previous()))
                .or_else(|| {
                    for_inherited(&plan.samples, &unexplained).filter(|_| regressions.is_empty())
                })
                .filter(|_| running == [0, 0])
                .filter(|_| {
                    regressions.is_empty()
                        || plan.samples.current().count() < if shown.is_empty() { 2 } else { 1 }
                });
            for wish in compared.chain(own) {
                let limit = match wish.need {
                    _ if slot.is_heavy && heavy >= self.heavy_max => continue,
                    Need::Round | Need::Random if !regressions.is_empty() => continue,
                    Need::Round => self.rounds_limit,
                    Need::Random => self.random_limit,
                    _ => self.limit,
                };
                let is_best = (best.as_ref()).is_none_or(|(.., best)| {
                    (wish.need, best.priority) < (best.need, wish.priority)
                });
                if is_best && elapsed + slot.time <= limit {
                    best = Some((position, digest, wish));
                }
            }
        }
        let (
            position,
            digest,
            Wish {
                side,
                is_alone,
                awaited,
                ..
            },
        ) = best?;
        let trial = ScheduledTrial {
            position,
            digest: digest.clone(),
            side,
            is_alone,
            awaited,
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
        if slot.needs_reference {
            return Some(Wish::previous(Need::Retry));
        }
        let trials = samples.current().count();
        match status(samples, has_previous) {
            PlanStatus::NotRun if samples.role == PlanRole::Optional => {
                Some(Wish::candidate(Need::Random))
            }
            // Heaviest and longest first, so that no trials run alone at the end.
            PlanStatus::NotRun => Some(Wish {
                priority: if slot.is_heavy {
                    f64::MAX
                } else {
                    slot.time.as_secs_f64()
                },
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
                    Wish::previous(Need::Retry)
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
                    ..Wish::candidate(Need::Round)
                })
            }
            _ => None,
        }
    }
}

/// Returns a trial of the previous release, if an inherited record has an unexplained symptom under this plan. The
/// previous release may show it here much sooner than under the plan where the candidate did.
fn for_inherited(plan: &PlanSamples, unexplained: &[&SymptomComparison]) -> Option<Wish> {
    let violations = || unexplained.iter().filter_map(|one| one.violation.as_ref());
    let inherited = plan
        .previous
        .iter()
        .filter(|one| one.origin == SampleOrigin::Inherited);
    let shown = inherited
        .filter(|one| violations().any(|violation| one.extent(violation) > 0))
        .count();
    let misses = plan.previous.iter().filter(|one| !one.is_restored).count();
    let rate = shown as f64 / plan.previous.len() as f64;
    (shown > 0).then(|| Wish {
        priority: rate / (1 + misses) as f64,
        ..Wish::previous(Need::Last)
    })
}

/// Returns the trial that advances a comparison.
fn for_comparison(one: &SymptomComparison, running: [usize; 2]) -> Option<Wish> {
    let (next, [candidate, previous]) = (one.next?, running);
    let is_suspect =
        one.suspicion > SUSPECT || one.is_obvious() && (one.is_harmful || one.previous.trials > 0);
    let (side, most_running) = match next {
        // The first trial of the previous release may settle the comparison.
        _ if one.previous.trials == 0 => (BuildSide::Previous, 1),
        NextStep::Candidate(trials) => (BuildSide::Candidate, trials),
        NextStep::Previous => (BuildSide::Previous, one.previous.trials.div_ceil(2)),
        _ if is_suspect => (
            one.unpaired_side(running),
            CONFIRMING.min(2 * one.previous.trials),
        ),
        _ => (one.unpaired_side(running), 2),
    };
    let (need, priority) = match next {
        // This may take all the time that is left, so it follows the work that is bounded.
        NextStep::Previous => (
            Need::Last,
            1.0 / (2 + one.previous.trials + previous) as f64,
        ),
        _ if one.result < ComparisonResult::Undecided => (Need::Refutation, one.suspicion),
        _ if is_suspect => (Need::Confirmation, one.suspicion),
        _ => (Need::Blocking, one.suspicion),
    };
    (one.failure.is_none() && candidate + previous < most_running).then_some(Wish {
        need,
        priority,
        side,
        // Isolation is unnecessary if the first trials of the previous release show the symptom too.
        is_alone: next == NextStep::Isolation
            && side == BuildSide::Candidate
            && one.previous.trials > 1,
        awaited: one
            .awaited
            .clone()
            .filter(|_| side == BuildSide::Candidate && one.is_obvious() && !one.is_old),
    })
}
