//! Polynomial-time algorithms for objects with unique values or with additions of equal amounts. Each algorithm returns
//! either a linearization or a few operations that prove that none exists. If an algorithm cannot decide, it returns a
//! reason, and the general search takes over.
//!
//! [`crate::certificate`] describes the patterns. The verifier checks each of them with independent code.

mod counter;
mod cover;
mod fifo;
mod growing;
mod items;
mod mutex;
mod priority;
mod set;
mod sizes;

use super::describe::Describe;
use super::models::SetModel;
use super::names::ModelName;
use super::part::Part;
use super::values::Values;

/// A sentinel that identifies no operation.
const NONE: u32 = u32::MAX;

pub(super) enum Decision {
    Order(Vec<u32>),
    Broken(Broken),
    /// The algorithm cannot decide, for the given reason.
    Nothing(String),
}

pub(super) struct Broken {
    /// The name of the pattern in certificates.
    pub pattern: &'static str,
    /// The conventional name of the anomaly.
    pub anomaly: &'static str,
    /// The operations that form the pattern. `None` denotes the initial state.
    pub ids: Vec<Option<u32>>,
    pub explanation: String,
}

fn broken(
    pattern: &'static str,
    anomaly: &'static str,
    ids: impl IntoIterator<Item = u32>,
    explanation: String,
) -> Decision {
    Decision::Broken(Broken {
        pattern,
        anomaly,
        ids: ids.into_iter().map(Some).collect(),
        explanation,
    })
}

/// Checks a part, if its model has an exact algorithm.
pub(super) fn decide(
    model: ModelName,
    part: &Part,
    values: &Values,
    set: Option<&SetModel>,
    describe: &Describe<'_>,
) -> Option<Decision> {
    Some(match model {
        ModelName::FifoQueue => fifo::decide(part, describe),
        ModelName::PriorityQueue => priority::decide(part, values, describe),
        ModelName::UnorderedQueue => priority::decide_unordered(part, describe),
        ModelName::Set => set::decide(part, set?, describe),
        ModelName::Counter => counter::decide(part, values, describe),
        ModelName::Mutex => mutex::decide(part, describe),
        ModelName::Register
        | ModelName::CasRegister
        | ModelName::KvMap
        | ModelName::MultiRegister => return None,
    })
}

/// Describes the first few of the given operations.
fn describe_all(describe: &Describe<'_>, ids: &[u32]) -> String {
    const SHOWN: usize = 4;
    let mut descriptions: Vec<String> = ids
        .iter()
        .take(SHOWN)
        .map(|&id| describe.operation(id))
        .collect();
    if ids.len() > SHOWN {
        descriptions.push(format!("{} more", ids.len() - SHOWN));
    }
    descriptions.join("; ")
}
