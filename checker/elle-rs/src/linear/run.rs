//! Decides the registers of a run from its events in memory.

use super::check::{Counterexample, Options, decide_parts};
use super::names::ModelName;
use super::operations::read_run;
use super::ops::OpKind;
use super::part::Entry;
use super::report::{Outcome, PartReport};
use super::values::NIL;
use crate::history::pairs::Malformed;
use crate::history::{Event, Key};

/// The verdict on one register of a run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RegisterReport {
    /// The key of the register.
    pub key: Key,
    /// The compare-and-sets that found another value than they expected.
    pub refused: u64,
    /// The verdict. Operations are named by the indices of their invocations, as in certificates.
    pub part: PartReport,
}

/// Decides each register of a run, in the order of their keys, with `budget` steps for the search of each.
/// Events of other objects are skipped.
pub fn check_run(events: &[Event], budget: u64) -> Result<Vec<RegisterReport>, Malformed> {
    let (keys, operations) = read_run(events)?;
    let options = Options {
        budget,
        ..Options::new(ModelName::CasRegister)
    };
    let reports = decide_parts(&operations, &options, NIL, None, Counterexample::Minimal);
    let registers = keys.into_iter().zip(&operations.parts).zip(reports);
    let reports = registers.map(|((key, part), report)| {
        let is_refused = |entry: &&Entry| entry.op.verb == OpKind::Refused;
        RegisterReport {
            key,
            refused: part.entries.iter().filter(is_refused).count() as u64,
            part: by_index(events, key, report),
        }
    });
    Ok(reports.collect())
}

/// Replaces the positions of events by their indices.
fn by_index(events: &[Event], key: Key, mut report: PartReport) -> PartReport {
    let name = |place: &mut u64| *place = events[*place as usize].index();
    match &mut report.outcome {
        Outcome::Valid { witness } => witness.iter_mut().for_each(name),
        Outcome::Violated { finding, proof } => {
            finding.key = Some(key);
            finding.ops.iter_mut().for_each(name);
            proof.ops.iter_mut().flatten().for_each(name);
        }
        Outcome::Undecided { reason } => {
            let note = report.note.as_deref().unwrap_or_default();
            *reason = format!("key {key}: {note}, and {reason}");
        }
    }
    report
}
