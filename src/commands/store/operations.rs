//! Runs each client operation once. The store is otherwise idle, so each operation has only one correct response.

use std::time::Duration;

use anyhow::{Context, bail, ensure};
use elle_rs::history::{Action, Key, Step, words};
use keyquake_workloads::{Capabilities, Client, Completion, Connect, ObjectAction, Protocol};
use tokio::time::timeout;

/// The timeout of an operation, which is generous for an idle store.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);
/// The keys that these checks use.
const REGISTER: Key = 1;
const LIST: Key = 2;
/// The key of a standard (non-FIFO) queue.
const QUEUE: Key = 3;

/// Runs the operations, stopping at the first wrong response, and returns the description and result of each.
pub(super) async fn each(
    connect: &dyn Connect,
    can: Capabilities,
) -> Vec<(&'static str, anyhow::Result<()>)> {
    let mut client = connect.connect(Protocol::Resp, 0);
    let mut outcomes = Vec::new();
    for (what, request, right) in operations(can) {
        let outcome = one(&mut *client, &request, &right).await;
        let failed = outcome.is_err();
        outcomes.push((what, outcome));
        if failed {
            break;
        }
    }
    if can.queues {
        outcomes.push((
            "a queue delivers the message that was sent",
            message(&mut *client).await,
        ));
    }
    outcomes
}

async fn message(client: &mut dyn Client) -> anyhow::Result<()> {
    let send = ObjectAction::Send {
        queue: QUEUE,
        message: 1,
        group: None,
    };
    for action in [send, ObjectAction::peek(QUEUE)] {
        let response = timeout(RESPONSE_TIMEOUT, client.invoke_object(&action)).await;
        let response = response
            .with_context(|| format!("there was no response within {RESPONSE_TIMEOUT:?}"))?;
        match response {
            Completion::Ok(ObjectAction::Receive { deliveries, .. }) => {
                ensure!(
                    deliveries.is_some_and(|all| all.len() == 1),
                    "the queue was empty"
                );
            }
            Completion::Ok(_) => {}
            Completion::Corrupt { note, .. } => bail!("{}: {note}", action.name()),
            Completion::Fail(error) | Completion::Info(error) => {
                bail!("{}: {error}", action.name())
            }
        }
    }
    Ok(())
}

async fn one(client: &mut dyn Client, request: &Action, right: &Action) -> anyhow::Result<()> {
    let response = match timeout(RESPONSE_TIMEOUT, client.invoke(request)).await {
        Ok(Completion::Ok(response)) if response == *right => return Ok(()),
        Ok(Completion::Ok(response)) => result(&response),
        Ok(Completion::Corrupt { note, .. }) => note,
        Ok(Completion::Fail(error)) => format!("it failed ({error})"),
        Ok(Completion::Info(error)) => format!("its outcome is unknown ({error})"),
        Err(_) => format!("there was no response within {RESPONSE_TIMEOUT:?}"),
    };
    bail!("expected: {}; observed: {response}", result(right))
}

/// Describes the result of an operation.
fn result(action: &Action) -> String {
    match action {
        Action::Read { value: None, .. } => "nothing was found".to_owned(),
        Action::Read {
            value: Some(value), ..
        } => format!("value {value} was found"),
        Action::Cas { swapped, .. } => {
            if *swapped {
                "the compare-and-set succeeded".to_owned()
            } else {
                "the compare-and-set changed nothing".to_owned()
            }
        }
        Action::Write { .. } | Action::Swap { .. } => "the value was written".to_owned(),
        Action::Txn { steps } => {
            let lists = steps.iter().filter_map(|step| match step {
                Step::Read { list, .. } => Some(words::list(list.as_deref().unwrap_or_default())),
                Step::Append { .. } => None,
            });
            match lists.collect::<Vec<_>>() {
                none if none.is_empty() => "it succeeded".to_owned(),
                lists => format!("list {} was found", lists.join(", ")),
            }
        }
    }
}

/// The description of a check, the request, and the expected response.
type Expected = (&'static str, Action, Action);

fn operations(can: Capabilities) -> Vec<Expected> {
    let read = |value| Action::Read {
        key: REGISTER,
        value,
    };
    let write = |value| Action::Write {
        key: REGISTER,
        value,
    };
    let cas = |expected, value, swapped| Action::Cas {
        key: REGISTER,
        expected,
        value,
        swapped,
    };
    let mut all = Vec::new();
    if can.registers {
        all.push((
            "a read of a key that was never written finds nothing",
            read(None),
            read(None),
        ));
        all.push(("a write is accepted", write(1), write(1)));
        all.push((
            "a read returns the written value",
            read(None),
            read(Some(1)),
        ));
    }
    if can.compare_and_set {
        let (wrong, right) = (cas(7, 2, false), cas(1, 3, false));
        all.push((
            "a compare-and-set with the wrong expected value changes nothing",
            wrong.clone(),
            wrong,
        ));
        all.push((
            "a compare-and-set with the right expected value succeeds",
            right,
            cas(1, 3, true),
        ));
        all.push((
            "a read returns the value that was set",
            read(None),
            read(Some(3)),
        ));
    }
    if can.transactions {
        let txn = |steps: &[Step]| Action::Txn {
            steps: steps.to_vec(),
        };
        let append = |value| Step::Append { key: LIST, value };
        let list = |list| Step::Read { key: LIST, list };
        let appends = txn(&[append(1), append(2)]);
        all.push(("a transaction appends to a list", appends.clone(), appends));
        let found = txn(&[list(Some(vec![1, 2]))]);
        all.push(("a transaction reads the list", txn(&[list(None)]), found));
        if can.mixed_transactions {
            let found = txn(&[append(3), list(Some(vec![1, 2, 3]))]);
            let request = txn(&[append(3), list(None)]);
            all.push(("a transaction reads its own appends", request, found));
        }
    }
    all
}
