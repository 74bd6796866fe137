//! The operation type that all workloads share.

use elle_rs::history::{Action, Key, Step, Value};

use crate::object::{ObjectAction, RegisterStep};

/// An operation on registers or lists, or on another kind of object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Operation {
    /// An operation on registers or lists, which is recorded in the run's main history, `history.kqh`.
    Action(Action),
    /// An operation on another kind of object, which is recorded in a separate history for its workload.
    Object(ObjectAction),
}

impl From<Action> for Operation {
    fn from(action: Action) -> Operation {
        Operation::Action(action)
    }
}

impl From<ObjectAction> for Operation {
    fn from(action: ObjectAction) -> Operation {
        Operation::Object(action)
    }
}

impl Operation {
    /// Returns the key that the operation writes, with the new value or element.
    pub(crate) fn changed(&self) -> Option<(Key, Value)> {
        match self {
            Operation::Action(action) => match action {
                Action::Read { .. } => None,
                Action::Write { key, value }
                | Action::Swap { key, value, .. }
                | Action::Cas { key, value, .. } => Some((*key, *value)),
                Action::Txn { steps } => appended(steps),
            },
            Operation::Object(ObjectAction::Txn { steps }) => {
                steps.iter().find_map(|step| match step {
                    RegisterStep::Write { key, value } => Some((*key, *value)),
                    RegisterStep::Read { .. } => None,
                })
            }
            Operation::Object(ObjectAction::Watched { steps }) => appended(steps),
            Operation::Object(ObjectAction::Transfer { from, .. }) => Some((*from, 0)),
            Operation::Object(action) => {
                let key = action.key().filter(|_| action.changes())?;
                Some((key, action.element().unwrap_or_default()))
            }
        }
    }
}

/// Returns the key and value of the first append.
fn appended(steps: &[Step]) -> Option<(Key, Value)> {
    steps.iter().find_map(|step| match step {
        Step::Append { key, value } => Some((*key, *value)),
        Step::Read { .. } => None,
    })
}
