//! Checks that a client's results match its operations, so that a client bug cannot be mistaken for store behavior.

use std::fmt::Debug;

use async_trait::async_trait;
use elle_rs::history::{Action, Step};

use crate::client::{Client, Completion};
use crate::client_error::ClientErrorKind::ClientBug;
use crate::object::{ObjectAction, RegisterStep};

/// A client whose results are validated.
///
/// A result must have the same kind, keys and written values as the request, and all required fields. Any other
/// result becomes `info`, because its effect is unknown.
pub struct Validated<C>(pub C);

#[async_trait]
impl<C: Client> Client for Validated<C> {
    async fn invoke(&mut self, action: &Action) -> Completion {
        checked(action, self.0.invoke(action).await)
    }

    async fn invoke_object(&mut self, action: &ObjectAction) -> Completion<ObjectAction> {
        checked(action, self.0.invoke_object(action).await)
    }

    fn command_name(&self, action: &ObjectAction) -> Option<String> {
        self.0.command_name(action)
    }
}

fn checked<A: Request>(asked: &A, outcome: Completion<A>) -> Completion<A> {
    match &outcome {
        Completion::Ok(answer) | Completion::Corrupt { action: answer, .. }
            if !fits(asked, answer) =>
        {
            Completion::Info(ClientBug.with(format!(
                "the request was {asked:?}, but the client returned {answer:?}"
            )))
        }
        _ => outcome,
    }
}

/// Returns whether `answer` is a possible completion of `asked`.
fn fits<A: Request>(asked: &A, answer: &A) -> bool {
    let (mut asked, mut answer) = (asked.clone(), answer.clone());
    asked.take_results();
    answer.take_results() && asked == answer
}

/// An action with fields for its results.
trait Request: Clone + Debug + PartialEq {
    /// Clears the results. Returns `false` if a result that every store provides is missing.
    fn take_results(&mut self) -> bool;
}

impl Request for Action {
    fn take_results(&mut self) -> bool {
        match self {
            Action::Read { value, .. } => *value = None,
            Action::Write { .. } => {}
            Action::Swap { old, .. } => *old = None,
            Action::Cas { swapped, .. } => *swapped = false,
            Action::Txn { steps } => return take_lists(steps),
        }
        true
    }
}

impl Request for ObjectAction {
    fn take_results(&mut self) -> bool {
        match self {
            Self::Increment { count, .. } | Self::Count { count, .. } => count.take().is_some(),
            Self::Contains { present: said, .. }
            | Self::Delete { existed: said, .. }
            | Self::Put { done: said, .. } => said.take().is_some(),
            Self::Elements { elements, .. } => elements.take().is_some(),
            Self::Receive { deliveries, .. } => deliveries.take().is_some(),
            Self::Size { size, .. } => size.take().is_some(),
            Self::Balances { accounts } => take_all(accounts.iter_mut().map(|(_, held)| held)),
            Self::Add { added: said, .. } | Self::Remove { removed: said, .. } => {
                *said = None;
                true
            }
            Self::Watched { steps } => take_lists(steps),
            Self::LateRead { value, .. } => {
                *value = None;
                true
            }
            Self::Txn { steps } => {
                for step in steps {
                    if let RegisterStep::Read { value, .. } = step {
                        *value = None;
                    }
                }
                true
            }
            Self::Write { .. }
            | Self::Insert { .. }
            | Self::Renew { .. }
            | Self::Transfer { .. }
            | Self::Send { .. }
            | Self::Acknowledge { .. } => true,
        }
    }
}

fn take_lists(steps: &mut [Step]) -> bool {
    take_all(steps.iter_mut().filter_map(|step| match step {
        Step::Read { list, .. } => Some(list),
        Step::Append { .. } => None,
    }))
}

/// Clears each result. Returns `false` if any is missing.
fn take_all<'a, T: 'a>(results: impl Iterator<Item = &'a mut Option<T>>) -> bool {
    let missing = results.map(Option::take).filter(Option::is_none);
    missing.count() == 0
}

#[async_trait]
impl Client for Box<dyn Client> {
    async fn invoke(&mut self, action: &Action) -> Completion {
        (**self).invoke(action).await
    }

    async fn invoke_object(&mut self, action: &ObjectAction) -> Completion<ObjectAction> {
        (**self).invoke_object(action).await
    }

    fn command_name(&self, action: &ObjectAction) -> Option<String> {
        (**self).command_name(action)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::client_error::ClientErrorKind::ClientBug;
    use crate::object::{Collection, CollectionKind};

    struct FixedResponse(Completion);

    #[async_trait]
    impl Client for FixedResponse {
        async fn invoke(&mut self, _: &Action) -> Completion {
            self.0.clone()
        }
    }

    fn read(key: u64, value: Option<u64>) -> Action {
        Action::Read { key, value }
    }

    fn swap(key: u64, value: u64, old: Option<u64>) -> Action {
        Action::Swap { key, value, old }
    }

    fn cas(key: u64, expected: u64, value: u64, swapped: bool) -> Action {
        Action::Cas {
            key,
            expected,
            value,
            swapped,
        }
    }

    fn txn(steps: &[Step]) -> Action {
        Action::Txn {
            steps: steps.to_vec(),
        }
    }

    fn append(key: u64, value: u64) -> Step {
        Step::Append { key, value }
    }

    fn list(key: u64, list: Option<Vec<u64>>) -> Step {
        Step::Read { key, list }
    }

    #[tokio::test]
    async fn matching_results_pass_unchanged() {
        for (asked, answer) in [
            (read(1, None), read(1, Some(4))),
            (read(1, None), read(1, None)),
            (
                Action::Write { key: 1, value: 2 },
                Action::Write { key: 1, value: 2 },
            ),
            (swap(1, 2, None), swap(1, 2, Some(9))),
            (cas(1, 2, 3, false), cas(1, 2, 3, true)),
            (
                txn(&[append(1, 2), list(1, None)]),
                txn(&[append(1, 2), list(1, Some(vec![2]))]),
            ),
        ] {
            let said = Completion::Ok(answer);
            assert_eq!(
                Validated(FixedResponse(said.clone())).invoke(&asked).await,
                said
            );
        }
    }

    #[tokio::test]
    async fn mismatched_results_become_info() {
        for (asked, answer) in [
            (read(1, None), read(2, Some(4))),
            (read(1, None), Action::Write { key: 1, value: 4 }),
            (
                Action::Write { key: 1, value: 2 },
                Action::Write { key: 1, value: 3 },
            ),
            (swap(1, 2, None), swap(1, 3, None)),
            (cas(1, 2, 3, false), cas(1, 9, 3, true)),
            (txn(&[append(1, 2)]), txn(&[])),
            (txn(&[append(1, 2)]), txn(&[append(1, 3)])),
            (txn(&[list(1, None)]), txn(&[list(1, None)])),
            (txn(&[list(1, None)]), txn(&[list(2, Some(vec![]))])),
        ] {
            for said in [
                Completion::Ok(answer.clone()),
                Completion::Corrupt {
                    action: answer.clone(),
                    note: "corrupt".into(),
                },
            ] {
                match Validated(FixedResponse(said)).invoke(&asked).await {
                    Completion::Info(error) => assert_eq!(error.kind, ClientBug, "{error}"),
                    other => panic!("request {asked:?} with result {answer:?} became {other:?}"),
                }
            }
        }
    }

    #[test]
    fn object_result_must_match_request() {
        let of = Collection {
            kind: CollectionKind::Hash,
            key: 3,
        };
        let contains = |element, present| ObjectAction::Contains {
            of,
            element,
            way: 1,
            present,
        };
        assert!(fits(&contains(5, None), &contains(5, Some(true))));
        assert!(!fits(&contains(5, None), &contains(5, None)));
        assert!(!fits(&contains(5, None), &contains(6, Some(true))));
        let size = ObjectAction::Size { of, size: Some(1) };
        assert!(!fits(&contains(5, None), &size));
        let read = |value| ObjectAction::Txn {
            steps: vec![
                RegisterStep::Read { key: 1, value },
                RegisterStep::Write { key: 1, value: 9 },
            ],
        };
        assert!(fits(&read(None), &read(Some(4))));
        let balances = |second| ObjectAction::Balances {
            accounts: vec![(1, Some(100)), (2, second)],
        };
        assert!(fits(&balances(None), &balances(Some(7))));
        assert!(!fits(&balances(None), &balances(None)));
    }
}
