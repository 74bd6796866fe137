//! The events of a run other than operations: phases, faults, operator steps and node exits.

use std::collections::{BTreeMap, BTreeSet};

use elle_rs::history::{Event, ExitEvent, FaultEvent, FaultStep, OutcomeEvent, Phase};
use keyquake_rollout::Outcome;

use crate::facts::{ExitFacts, Facts, FaultFacts, OutcomeFacts};
use crate::rotation::RotationFacts;

/// What happened to the cluster. All times are nanoseconds since the start of the run.
#[derive(Clone, Debug, Default)]
pub struct Timeline {
    /// The time of the last event.
    pub end_ns: u64,
    /// When the workloads started.
    pub main_ns: Option<u64>,
    /// When the final reads started.
    pub final_ns: Option<u64>,
    /// When the final reads were complete.
    pub read_back_ns: Option<u64>,
    /// The faults and operator steps, keyed by their position in the plan.
    pub faults: BTreeMap<u32, FaultInterval>,
    pub outcomes: Vec<StepOutcome>,
    /// Node exits that no fault or step explains.
    pub exits: Vec<(ExitEvent, ExitFacts)>,
    /// Whether the cluster is unavailable by design when the history ends.
    pub ends_in_outage: bool,
}

/// A fault or an operator step, from its first event to its last.
#[derive(Clone, Debug)]
pub struct FaultInterval {
    /// The zero-based position in the plan.
    pub position: u32,
    /// The kind and options, for display.
    pub title: String,
    /// The structured details of the fault, merged from all of its events.
    pub facts: FaultFacts,
    /// The indexes of the target nodes.
    pub nodes: Vec<u16>,
    /// The events in history order. Never empty.
    pub events: Vec<FaultEvent>,
}

/// The observed and the allowed outcomes of an operator step.
#[derive(Clone, Debug)]
pub struct StepOutcome {
    pub event: OutcomeEvent,
    pub facts: OutcomeFacts,
    /// The allowed outcomes, or `None` if this version does not recognize all of them.
    pub expected: Option<Vec<Outcome>>,
    /// The observed outcome, or `None` if this version does not recognize it.
    pub observed: Option<Outcome>,
}

impl Timeline {
    pub fn of(events: &[Event], facts: &Facts) -> Timeline {
        let mut timeline = Timeline::default();
        for event in events {
            timeline.end_ns = timeline.end_ns.max(event.time_ns());
            match event {
                Event::Op(_) => {}
                Event::Phase(phase) => {
                    let time = match phase.phase {
                        Phase::Main => &mut timeline.main_ns,
                        Phase::Final => &mut timeline.final_ns,
                        Phase::End => &mut timeline.read_back_ns,
                    };
                    *time = Some(phase.time_ns);
                }
                Event::Fault(fault) => timeline.add_fault(fault, facts.of_fault(fault)),
                Event::Exit(exit) => timeline.exits.push((exit.clone(), facts.of_exit(exit))),
                Event::Outcome(outcome) => timeline.outcomes.push(StepOutcome {
                    event: outcome.clone(),
                    facts: facts.of_outcome(outcome),
                    expected: outcome
                        .expected
                        .iter()
                        .map(|one| one.parse().ok())
                        .collect(),
                    observed: outcome.observed.parse().ok(),
                }),
                Event::Outage(outage) => timeline.ends_in_outage = outage.begins,
            }
        }
        timeline
    }

    fn add_fault(&mut self, event: &FaultEvent, facts: FaultFacts) {
        let fault = self.faults.entry(event.fault);
        let fault = fault.or_insert_with(|| FaultInterval {
            position: event.fault,
            title: event.name.clone(),
            facts: facts.clone(),
            nodes: Vec::new(),
            events: Vec::new(),
        });
        if !event.nodes.is_empty() {
            fault.nodes.clone_from(&event.nodes);
        }
        if event.step == FaultStep::Effective {
            (fault.facts.cuts, fault.facts.held_at) = (facts.cuts, facts.held_at);
            fault.facts.impaired = facts.impaired;
            fault.facts.membership = facts.membership;
            fault.facts.crash_points = facts.crash_points;
            fault.facts.has_untested_points = facts.has_untested_points;
            fault.facts.torn_files = facts.torn_files;
        }
        fault.facts.key_change = facts.key_change.or(fault.facts.key_change.take());
        fault.facts.rotation = facts.rotation.or(fault.facts.rotation.take());
        fault.facts.recovery = facts.recovery;
        fault.facts.failed_start = facts.failed_start;
        fault.facts.unrecovered = facts.unrecovered;
        fault.facts.undo_failed = facts.undo_failed;
        fault.events.push(event.clone());
    }

    /// Returns the positions in the plan of the faults and steps that took effect.
    pub fn effective(&self) -> BTreeSet<u32> {
        let faults = self.faults.iter();
        let effective = faults.filter(|(_, fault)| fault.at(FaultStep::Effective).is_some());
        effective.map(|(position, _)| *position).collect()
    }

    /// Returns the response to the call that a step made. The response precedes the step's other outcomes.
    pub fn response(&self, step: u32) -> Option<&StepOutcome> {
        let mut outcomes = self.outcomes.iter();
        outcomes.find(|outcome| outcome.event.fault == step && outcome.event.node.is_none())
    }
}

impl FaultInterval {
    /// Returns the first event in which the fault reached this stage.
    pub fn at(&self, step: FaultStep) -> Option<&FaultEvent> {
        self.events.iter().find(|event| event.step == step)
    }

    /// Returns when the fault reached this stage.
    pub fn time_of(&self, step: FaultStep) -> Option<u64> {
        self.at(step).map(|event| event.time_ns)
    }

    /// Returns the time of the fault's first event.
    pub fn start_ns(&self) -> u64 {
        self.events.first().map_or(0, |event| event.time_ns)
    }

    /// Returns when the fault was healed, or when healing failed.
    pub fn end_ns(&self) -> Option<u64> {
        self.time_of(FaultStep::Healed)
            .or_else(|| self.time_of(FaultStep::HealFailed))
    }

    /// Returns whether the fault took effect and stayed in effect for its entire duration.
    pub fn was_effective(&self) -> bool {
        self.at(FaultStep::Effective).is_some() && self.at(FaultStep::Ineffective).is_none()
    }

    /// Returns the result of a key rotation that is not known to have changed the key.
    pub fn unproven_rotation(&self) -> Option<&RotationFacts> {
        let rotation = self.facts.rotation.as_ref();
        rotation.filter(|rotation| rotation.key_changed != Some(true))
    }

    /// Returns whether the fault stayed in effect for its entire duration and was then healed successfully. A rotation
    /// must also have changed the key.
    pub fn is_proven(&self) -> bool {
        self.was_effective()
            && self.unproven_rotation().is_none()
            && self.at(FaultStep::Healed).is_some()
            && self.at(FaultStep::HealFailed).is_none()
    }
}

impl StepOutcome {
    /// Returns whether the observed outcome is allowed, or `None` if that can't be determined.
    pub fn is_allowed(&self) -> Option<bool> {
        let (expected, observed) = (self.expected.as_ref()?, self.observed.as_ref()?);
        if *observed != Outcome::Unknown && expected.iter().any(|one| one.allows(observed)) {
            return Some(true);
        }
        match observed {
            Outcome::Unknown | Outcome::Indeterminate | Outcome::Failed | Outcome::Any => None,
            _ => Some(false),
        }
    }

    pub fn is_violation(&self) -> bool {
        self.is_allowed() == Some(false)
    }

    /// Returns whether a node halted, or a start or call was rejected.
    pub fn is_halt_or_rejection(&self) -> bool {
        matches!(self.observed, Some(Outcome::Halts(_) | Outcome::Refused(_)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_the_time_of_each_fault_stage() {
        use FaultStep::{Armed, Effective, HealFailed, Healed};
        let steps = [
            (0, Armed),
            (0, Effective),
            (1, Armed),
            (0, Healed),
            (1, HealFailed),
        ];
        let events = (0..).zip(steps).map(|(index, (fault, step))| {
            Event::Fault(FaultEvent {
                index,
                time_ns: index * 10,
                fault,
                name: "kill".to_owned(),
                nodes: vec![1],
                step,
                evidence: String::new(),
            })
        });
        let timeline = Timeline::of(&Vec::from_iter(events), &Facts::default());
        let times = |fault| {
            let fault: &FaultInterval = &timeline.faults[&fault];
            [Armed, Effective, Healed, HealFailed].map(|step| fault.time_of(step))
        };
        assert_eq!(times(0), [Some(0), Some(10), Some(30), None]);
        assert_eq!(times(1), [Some(20), None, None, Some(40)]);
        assert_eq!(timeline.end_ns, 40);
    }
}
