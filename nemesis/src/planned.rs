//! An entry of a schedule.

use std::time::Duration;

use keyquake_record::StoreProgress;
use toml::Table;

use crate::kind::FaultKind;
use crate::rng::SeededRng;
use crate::target::Target;
use crate::trigger::{Trigger, When};
use crate::until::Until;

/// One fault of a schedule. Deserialization ensures that its target and details are valid for its kind.
#[derive(Clone, Debug, PartialEq)]
pub struct PlannedFault {
    /// When the fault is applied, relative to the start of the schedule. A slow step delays the entries after it.
    /// With `when`, this is the delay after the trigger fires (`after` in a plan).
    pub at: Duration,
    /// The trigger that the fault waits for.
    pub when: Option<When>,
    /// How long the fault lasts before it is healed (`for` in a plan). With `until`, this is the maximum. It is zero
    /// for a step.
    pub hold: Duration,
    /// The condition that ends the fault early.
    pub until: Option<Until>,
    /// The kind of fault (`fault` in a plan).
    pub kind: &'static FaultKind,
    pub target: Target,
    /// The kind-specific fields, as written in the plan.
    pub details: Table,
    /// The state of the store when this entry started in the run that the plan repeats.
    pub progress: StoreProgress,
}

impl PlannedFault {
    /// Returns a fault that starts at `at` and lasts for `hold`, both in milliseconds.
    pub fn held(at: u64, hold: u64, kind: &'static FaultKind, target: Target) -> Self {
        Self {
            at: Duration::from_millis(at),
            when: None,
            hold: Duration::from_millis(hold),
            until: None,
            kind,
            target,
            details: Table::new(),
            progress: StoreProgress::default(),
        }
    }

    /// Like [`PlannedFault::held`], but with randomly generated details.
    pub fn generated(
        rng: &mut SeededRng,
        at: u64,
        hold: u64,
        kind: &'static FaultKind,
        target: Target,
    ) -> Self {
        Self {
            details: (kind.draw_details)(rng, &target),
            ..Self::held(at, hold, kind, target)
        }
    }

    /// Describes when the fault is applied.
    pub fn describe_start(&self) -> String {
        let time = humantime::format_duration(self.at);
        match &self.when {
            None => format!("at {time}"),
            Some(when) => format!("{time} after {}", when.trigger),
        }
    }

    /// Returns the kind with a summary of its details: `kill`, `admin rotate`.
    pub fn title(&self) -> String {
        match (self.kind.describe)(&self.details) {
            Ok(details) if !details.is_empty() => format!("{} {details}", self.kind),
            _ => self.kind.to_string(),
        }
    }

    /// Whether the entry sets options that are specific to its kind.
    pub(crate) fn has_options(&self) -> bool {
        (self.kind.describe)(&self.details).is_ok_and(|options| !options.is_empty())
    }

    /// Returns the name of the call or task that this step sends. Triggers use this name to refer to it.
    pub fn call(&self) -> Option<&str> {
        (self.kind.call)(&self.details, &self.target)
    }

    /// Returns the node that the entry's file trigger watches, if it has one.
    pub(crate) fn file_trigger_target(&self) -> Option<Target> {
        let Trigger::File { node, .. } = &self.when.as_ref()?.trigger else {
            return None;
        };
        Some(match (node, &self.target) {
            (Some(node), _) => Target::Nodes(vec![*node]),
            (None, Target::Nodes(nodes)) => Target::Nodes(vec![*nodes.first()?]),
            (None, other) => other.clone(),
        })
    }

    /// Checks whether the fault terminates a node exactly when the node performs a given file operation.
    pub(crate) fn crashes_at_file(&self) -> bool {
        self.kind.terminates_nodes && self.file_trigger_target().is_some()
    }
}
