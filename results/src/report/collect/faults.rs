//! The life of each fault: armed, effective, healed, with evidence.

use std::collections::BTreeMap;

use elle_rs::history::{FaultEvent, FaultStep, OutcomeEvent};

use crate::report::describe::node_name;
use crate::run_info::RunInfo;

/// The faults of a run, by their position in the plan.
#[derive(Debug, Default)]
pub struct Faults {
    lives: BTreeMap<u32, FaultLife>,
}

/// One fault from arming to healing.
#[derive(Debug)]
pub struct FaultLife {
    /// Its position in the plan, from 0.
    pub fault: u32,
    pub name: String,
    /// The nodes it was last said to be aimed at.
    pub nodes: Vec<u16>,
    /// What happened, in order.
    pub steps: Vec<FaultEvent>,
    /// The outcomes of an operator's step, with the expected ones.
    pub outcomes: Vec<OutcomeEvent>,
}

impl Faults {
    pub(super) fn add(&mut self, event: FaultEvent) {
        let life = self.lives.entry(event.fault).or_insert_with(|| FaultLife {
            fault: event.fault,
            name: event.name.clone(),
            nodes: Vec::new(),
            steps: Vec::new(),
            outcomes: Vec::new(),
        });
        if !event.nodes.is_empty() {
            life.nodes.clone_from(&event.nodes);
        }
        life.steps.push(event);
    }

    /// Every step is armed before it has an outcome. Outcomes of unknown faults are left to the
    /// judge.
    pub(super) fn add_outcome(&mut self, outcome: OutcomeEvent) {
        if let Some(life) = self.lives.get_mut(&outcome.fault) {
            life.outcomes.push(outcome);
        }
    }

    /// The faults in the plan's order.
    pub fn iter(&self) -> impl Iterator<Item = &FaultLife> {
        self.lives.values()
    }

    pub fn len(&self) -> usize {
        self.lives.len()
    }

    pub fn is_empty(&self) -> bool {
        self.lives.is_empty()
    }

    /// The numbers of faults that took effect, and that were undone.
    pub fn proven(&self) -> usize {
        self.iter().filter(|life| life.is_proven()).count()
    }
}

impl FaultLife {
    /// Returns its number, name and nodes: "0 kill n1 n2".
    pub fn title(&self, run: Option<&RunInfo>) -> String {
        let nodes: Vec<String> = self
            .nodes
            .iter()
            .map(|node| node_name(run, *node))
            .collect();
        format!("{} {} {}", self.fault, self.name, nodes.join(" "))
            .trim_end()
            .to_owned()
    }

    /// When it first reached a step.
    pub fn time_of(&self, step: FaultStep) -> Option<u64> {
        self.steps
            .iter()
            .find(|event| event.step == step)
            .map(|event| event.time_ns)
    }

    /// When it was first recorded.
    pub fn began_ns(&self) -> u64 {
        self.steps.first().map_or(0, |event| event.time_ns)
    }

    /// When it was over; `None` when nothing says so.
    pub fn ended_ns(&self) -> Option<u64> {
        self.time_of(FaultStep::Healed)
            .or_else(|| self.time_of(FaultStep::HealFailed))
    }

    /// Whether something was seen that shows it in force, and nothing that shows it was not.
    pub fn was_effective(&self) -> bool {
        self.time_of(FaultStep::Effective).is_some()
            && self.time_of(FaultStep::Ineffective).is_none()
    }

    /// Whether it took effect and was healed.
    pub fn is_proven(&self) -> bool {
        self.was_effective()
            && self.time_of(FaultStep::Healed).is_some()
            && self.time_of(FaultStep::HealFailed).is_none()
    }

    /// How it went, in a few words.
    pub fn outcome(&self) -> &'static str {
        if self.time_of(FaultStep::HealFailed).is_some() {
            "healing failed"
        } else if self.is_proven() {
            "effective, healed"
        } else if self.was_effective() {
            "effective, not healed"
        } else if self.time_of(FaultStep::Ineffective).is_some() {
            "no effect"
        } else {
            "armed only"
        }
    }
}
