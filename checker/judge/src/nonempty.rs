//! SELF-NONEMPTY: the run exercised the store enough for its verdict to be meaningful. Operations of every kind
//! succeeded, some of them contended for a key, and every planned fault took effect and was healed. The invariants
//! that the plan requires were exercised.

use std::collections::BTreeMap;

use elle_rs::history::{Event, FaultStep};
use keyquake_invariants::{Invariant, label};
use keyquake_record::{InvariantVerdict, counted, fault_number, grouped};

use crate::expectations::Expectations;
use crate::judgement::{Judgement, WorkloadStats};
use crate::run::{Run, first_few, inconclusive, valid};

const ID: Invariant = Invariant::SelfNonempty;

pub(crate) fn check(run: &Run<'_>, expectations: &Expectations) -> InvariantVerdict {
    let mut problems = Vec::new();
    if run.stats.workloads.is_empty() && !expectations.has_objects {
        problems.push("the history has no operations".to_owned());
    }
    operations(&run.stats.workloads, expectations, &mut problems);
    faults(run, expectations, &mut problems);
    if !problems.is_empty() {
        return inconclusive(ID, problems.join("; "));
    }
    let mut parts: Vec<String> = run
        .stats
        .workloads
        .iter()
        .map(|(name, workload)| {
            format!(
                "{name}: {} of {} succeeded, {} contended",
                grouped(workload.ok),
                counted(workload.invoked, "operation"),
                grouped(workload.contended)
            )
        })
        .collect();
    let faults = run.timeline.faults.values();
    let unproven = faults
        .filter(|fault| fault.unproven_rotation().is_some())
        .count() as u32;
    parts.push(match run.stats.faults.effective.saturating_sub(unproven) {
        0 => "no fault was injected".to_owned(),
        1 => "1 fault took effect and was healed".to_owned(),
        faults => format!("{faults} faults took effect and were healed"),
    });
    if unproven > 0 {
        parts.push(format!(
            "no key change was observed for {}",
            counted(unproven as u64, "rotation")
        ));
    }
    // The subject is the run as a whole.
    valid(ID, parts.join("; ")).exercised_by(1)
}

/// Returns an inconclusive verdict if a workload that records its own history file had too few operations.
pub(crate) fn too_few(
    workloads: &BTreeMap<String, WorkloadStats>,
    expectations: &Expectations,
) -> Option<InvariantVerdict> {
    let mut problems = Vec::new();
    operations(workloads, expectations, &mut problems);
    (!problems.is_empty()).then(|| inconclusive(ID, problems.join("; ")))
}

impl Judgement {
    /// Makes the run inconclusive if it did not exercise one of these invariants. Call it after all verdicts are merged.
    pub fn require(&mut self, ids: &[String]) {
        let missing: Vec<String> = ids
            .iter()
            .filter(|id| {
                self.invariant(id)
                    .is_none_or(InvariantVerdict::is_unexercised)
            })
            .map(|id| label(id))
            .collect();
        if !missing.is_empty() {
            let reason = format!(
                "required by the plan but not exercised: {}; add the missing workloads, faults or steps, or change \
                 `require`",
                missing.join(", ")
            );
            self.merge_history(inconclusive(ID, reason));
        }
    }
}

fn operations(
    workloads: &BTreeMap<String, WorkloadStats>,
    expectations: &Expectations,
    problems: &mut Vec<String>,
) {
    for (name, workload) in workloads {
        let is_sequential = expectations.sequential_workloads.contains(&name.as_str());
        let (wanted, of_kind) = expectations.min_operations(name);
        let mut want = |had: u64, wanted: u64, what: &str| {
            if had < wanted {
                let (had, wanted) = (counted(had, what), grouped(wanted));
                problems.push(format!("{name}: {had} (minimum {wanted})"));
            }
        };
        want(workload.ok, wanted, "successful operation");
        want(workload.ok_reads, of_kind, "successful read");
        want(workload.ok_writes, of_kind, "successful write");
        if !is_sequential {
            let contended = expectations.min_contended_per_workload;
            want(workload.contended, contended, "contended operation");
        }
    }
}

fn faults(run: &Run<'_>, expectations: &Expectations, problems: &mut Vec<String>) {
    let mut faults: BTreeMap<u32, (&str, Vec<FaultStep>)> = BTreeMap::new();
    for event in run.events {
        if let Event::Fault(fault) = event {
            let (_, steps) = faults
                .entry(fault.fault)
                .or_insert_with(|| (&fault.name, Vec::new()));
            steps.push(fault.step);
        }
    }
    let mut blame = |is_so: &dyn Fn(&[FaultStep]) -> bool, what: &str| {
        let names: Vec<String> = faults
            .iter()
            .filter(|(_, (_, taken))| is_so(taken))
            .map(|(&index, (name, _))| format!("{} ({name})", fault_number(index)))
            .collect();
        if !names.is_empty() {
            let noun = if names.len() == 1 { "fault" } else { "faults" };
            problems.push(format!("{noun} {} {what}", first_few(&names)));
        }
    };
    let (effective, lost) = (FaultStep::Effective, FaultStep::Ineffective);
    let not_effective = |taken: &[FaultStep]| !taken.contains(&effective);
    blame(&not_effective, "had no observable effect");
    // The fault took effect, but the effect ended earlier than scheduled.
    let was_lost = |taken: &[FaultStep]| taken.contains(&effective) && taken.contains(&lost);
    blame(&was_lost, "did not stay in effect long enough");
    blame(&|taken| !taken.contains(&FaultStep::Healed), "did not heal");
    problems.extend(expectations.untried.clone());
    if let Some(planned) = expectations.planned_faults {
        let missing: Vec<u64> = (0..planned)
            .filter(|fault| !faults.contains_key(fault))
            .map(fault_number)
            .collect();
        if !missing.is_empty() {
            // The nemesis skips the rest of its schedule if faults fail to heal, so a longer run would not help.
            let mut stages = faults.values().flat_map(|(_, taken)| taken);
            let advice = if stages.any(|stage| *stage == FaultStep::HealFailed) {
                "see the node logs"
            } else {
                "let the run finish, or see why the cluster did not recover"
            };
            problems.push(format!(
                "the run ended before planned {} {} could be injected; {advice}",
                if missing.len() == 1 {
                    "fault"
                } else {
                    "faults"
                },
                first_few(&missing)
            ));
        }
    }
}
