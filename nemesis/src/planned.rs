//! An entry of a schedule.

use std::time::Duration;

use toml::Table;

use crate::dice::Dice;
use crate::kind::FaultKind;
use crate::target::Target;
use crate::trigger::{Trigger, When};
use crate::until::Until;

/// One fault of a schedule. Its target and its details fit its kind: others can't be read.
#[derive(Clone, Debug, PartialEq)]
pub struct PlannedFault {
    /// When the fault is applied, counted from the schedule's start; a step that takes long delays
    /// the entries after it. With `when`, counted from when that fired (`after` in a plan).
    pub at: Duration,
    /// The trigger that the fault waits for.
    pub when: Option<When>,
    /// How long it is held before it is healed (`for` in a plan), at most if it has `until`; zero
    /// for a step.
    pub hold: Duration,
    /// The condition that ends the hold before.
    pub until: Option<Until>,
    /// `fault` in a plan.
    pub kind: &'static FaultKind,
    pub target: Target,
    /// The fields that only its kind has, as they stand in the plan.
    pub details: Table,
}

impl PlannedFault {
    /// A fault that is held; times are in milliseconds.
    pub fn held(at: u64, hold: u64, kind: &'static FaultKind, target: Target) -> Self {
        Self {
            at: Duration::from_millis(at),
            when: None,
            hold: Duration::from_millis(hold),
            until: None,
            kind,
            target,
            details: Table::new(),
        }
    }

    /// A fault that is held, with random details.
    pub fn drawn(
        dice: &mut Dice,
        at: u64,
        hold: u64,
        kind: &'static FaultKind,
        target: Target,
    ) -> Self {
        Self {
            details: (kind.draw_details)(dice, &target),
            ..Self::held(at, hold, kind, target)
        }
    }

    /// When the fault is applied, in words.
    pub fn begins(&self) -> String {
        let time = humantime::format_duration(self.at);
        match &self.when {
            None => format!("at {time}"),
            Some(when) => format!("{time} after {}", when.trigger),
        }
    }

    /// The kind with its details in a few words: `kill`, `admin rotate`.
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

    /// The call that a step makes.
    pub fn call(&self) -> Option<&str> {
        self.details
            .get("call")
            .filter(|_| self.kind.calls)?
            .as_str()
    }

    /// Whether the fault ends a node at a step on its own files.
    pub(crate) fn crashes_at_file(&self) -> bool {
        let at_file = |when: &When| matches!(when.trigger, Trigger::File { .. });
        self.kind.ends_nodes && self.when.as_ref().is_some_and(at_file)
    }
}
