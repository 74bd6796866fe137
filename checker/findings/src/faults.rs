//! The periods in which the faults of a run were active.

use elle_rs::history::FaultStep;
use keyquake_nemesis::FAULTS;
use keyquake_record::{FaultInterval, RecordedOperation};

/// The faults of a run without its operator steps, sorted by start time.
#[derive(Debug, Default)]
pub struct Faults(pub Vec<ActiveFault>);

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ActiveFault {
    /// The zero-based position in the plan.
    pub position: u32,
    /// If the fault discards unsynced data, the time up to which it does so.
    pub loses_until_ns: Option<u64>,
    pub from_ns: u64,
    /// When the fault was healed, or `u64::MAX` if it never was.
    pub until_ns: u64,
}

impl Faults {
    pub fn of<'a>(entries: impl Iterator<Item = &'a FaultInterval>) -> Faults {
        let faults =
            entries.filter(|entry| FAULTS.iter().any(|kind| kind.name == entry.facts.kind));
        let mut all = Vec::from_iter(faults.map(|fault| ActiveFault {
            position: fault.position,
            loses_until_ns: match &*fault.facts.kind {
                "power-loss" => fault.time_of(FaultStep::Effective),
                "disk-error" => Some(fault.end_ns().unwrap_or(u64::MAX)),
                _ => None,
            },
            from_ns: fault.start_ns(),
            until_ns: fault.time_of(FaultStep::Healed).unwrap_or(u64::MAX),
        }));
        all.sort_by_key(|fault| fault.from_ns);
        Faults(all)
    }

    /// Returns the latest fault that was active at some time in this period.
    pub fn active(&self, from_ns: u64, until_ns: u64) -> Option<&ActiveFault> {
        self.0
            .iter()
            .rfind(|fault| fault.from_ns <= until_ns && from_ns <= fault.until_ns)
    }

    /// Returns the first fault that started after `after_ns`.
    pub fn next(&self, after_ns: u64) -> Option<&ActiveFault> {
        self.0.iter().find(|fault| fault.from_ns > after_ns)
    }

    /// Returns the fault that loses unsynced data during an operation, or as the next fault after it.
    pub fn power_loss_after(&self, operation: &RecordedOperation) -> Option<&ActiveFault> {
        let next_ns = self
            .next(operation.last_ns())
            .map_or(u64::MAX, |next| next.from_ns);
        self.0.iter().find(|fault| {
            fault.loses_until_ns >= Some(operation.invoked_ns) && fault.from_ns <= next_ns
        })
    }
}
