//! Counters, collections, accounts and groups of registers.

use elle_rs::history::Key;
use etcd_wire::request_op::Request;
use etcd_wire::response_op::Response;
use etcd_wire::{KeyValue, PutRequest, RangeRequest};
use keyquake_formats::canary::Canary;
use keyquake_workloads::ClientErrorKind::Aborted;
use keyquake_workloads::{
    ClientError, Completion, OPENING_BALANCE, ObjectAction, PutIf, RegisterStep,
};

use super::connection::{Connection, FailedRequest, found};
use super::messages::{get, is_unchanged, put};
use super::{collections, errors};
use crate::encoding::{self, ValueReader};
use crate::errors::Effect;

/// Returns the key of a counter. The count is the key's version, which etcd increments on each write, so a write that
/// is applied twice is detected.
fn counter_name(key: Key) -> String {
    format!("kq-c-{key}")
}

fn account_name(key: Key) -> String {
    format!("kq-b-{key}")
}

/// Returns the key of a register that transactions read and write.
fn register_name(key: Key) -> String {
    format!("kq-t-{key}")
}

pub(super) async fn perform(
    connection: &mut Connection,
    canary: &Canary,
    invoked: &ObjectAction,
) -> Result<Completion<ObjectAction>, FailedRequest> {
    let mut reader = ValueReader::new(canary);
    let mut action = invoked.clone();
    match &mut action {
        ObjectAction::Increment { key, count } => {
            let request = PutRequest {
                prev_kv: true,
                ..put(counter_name(*key), "incremented")
            };
            let before = connection.put(request).await?.prev_kv;
            *count = Some(before.map_or(0, |pair| pair.version) + 1);
        }
        ObjectAction::Count { key, count } => {
            let response = connection.range(get(counter_name(*key))).await?;
            *count = Some(response.kvs.first().map_or(0, |pair| pair.version));
        }
        ObjectAction::Add {
            to,
            element,
            lifetime_ms,
            added,
        } => {
            let is_new = collections::add(connection, canary, *to, *element, *lifetime_ms).await?;
            *added = Some(is_new);
        }
        ObjectAction::Expire {
            of,
            element,
            renews: true,
            present,
            ..
        } => {
            *present = collections::renew(connection, *of, *element).await?;
            if present.is_none() {
                let error = Aborted("lease-expired").with("the lease expired before its renewal");
                return Ok(Completion::Fail(error));
            }
        }
        ObjectAction::Expire {
            of,
            element,
            lifetime_ms,
            present,
            ..
        } => {
            let existed =
                collections::set_lifetime(connection, canary, *of, *element, *lifetime_ms);
            *present = Some(existed.await?);
        }
        ObjectAction::Remove {
            from,
            element,
            removed,
        } => *removed = Some(collections::remove(connection, *from, *element).await?),
        ObjectAction::Contains {
            of,
            element,
            way,
            present,
        } => {
            let is_there = collections::contains(connection, &mut reader, *of, *element, *way);
            *present = Some(is_there.await?);
        }
        ObjectAction::Elements { of, way, elements } => {
            let all = collections::elements(connection, &mut reader, *of, *way).await?;
            *elements = Some(all);
        }
        ObjectAction::Size { of, size } => *size = Some(collections::size(connection, *of).await?),
        ObjectAction::Delete { of, existed, .. } => {
            *existed = Some(collections::delete_all(connection, *of).await?);
        }
        ObjectAction::Renew { of, element } => {
            collections::replace(connection, canary, *of, *element, PutIf::Always).await?;
        }
        ObjectAction::Put {
            to,
            element,
            condition,
            done,
        } => {
            let replaced =
                collections::replace(connection, canary, *to, *element, *condition).await?;
            *done = Some(replaced);
        }
        ObjectAction::Txn { steps } => transaction(connection, canary, &mut reader, steps).await?,
        ObjectAction::Balances { accounts } => {
            let names = accounts.iter().map(|(account, _)| account_name(*account));
            let found = connection.get_each(names).await?;
            for ((_, held), pair) in accounts.iter_mut().zip(&found) {
                *held = Some(balance(pair.as_ref())?);
            }
        }
        ObjectAction::Transfer { from, to, amount } => {
            if !transfer(connection, *from, *to, *amount).await? {
                return Ok(errors::conflict("an account"));
            }
        }
        ObjectAction::Write { key, value } => {
            let value = encoding::value(canary, *key, *value);
            connection.put(put(encoding::register(*key), value)).await?;
        }
        ObjectAction::LateRead { key, value } => {
            let request = RangeRequest {
                serializable: true,
                ..get(encoding::register(*key))
            };
            let response = connection.range(request).await?;
            let pair = response.kvs.first();
            *value = pair.map(|pair| reader.value(*key, &pair.value));
        }
        _ => return Ok(Completion::Fail(ClientError::unsupported())),
    }
    Ok(reader.completion(action))
}

/// Reads and writes registers in one transaction.
async fn transaction(
    connection: &mut Connection,
    canary: &Canary,
    reader: &mut ValueReader<'_>,
    steps: &mut [RegisterStep],
) -> Result<(), FailedRequest> {
    let requests = steps.iter().map(|step| match *step {
        RegisterStep::Read { key, .. } => Request::RequestRange(get(register_name(key))),
        RegisterStep::Write { key, value } => {
            Request::RequestPut(put(register_name(key), canary.text(key, value)))
        }
    });
    let requests = requests.collect();
    let responses = connection.transaction(Vec::new(), requests).await?;
    for (step, response) in steps.iter_mut().zip(responses.into_iter().flatten()) {
        match (step, response) {
            (RegisterStep::Read { key, value }, response) => {
                *value =
                    found(response, Effect::Possible)?.map(|pair| reader.value(*key, &pair.value));
            }
            (RegisterStep::Write { .. }, Response::ResponsePut(_)) => {}
            (RegisterStep::Write { .. }, other) => {
                let response = format!("unexpected response to a write: {other:?}");
                return Err(errors::unexpected(&response, Effect::Possible));
            }
        }
    }
    Ok(())
}

/// Transfers money unless the source has insufficient funds. Returns false if another client wrote first, in which
/// case nothing was written.
async fn transfer(
    connection: &mut Connection,
    from: Key,
    to: Key,
    amount: i64,
) -> Result<bool, FailedRequest> {
    let names = [account_name(from), account_name(to)];
    let found = connection.get_each(names.clone()).await?;
    let mut balances = [0; 2];
    for (balance_of, pair) in balances.iter_mut().zip(&found) {
        *balance_of = balance(pair.as_ref())?;
    }
    if balances[0] < amount {
        return Ok(true);
    }
    let after = [balances[0] - amount, balances[1] + amount];
    let compare = names
        .iter()
        .cloned()
        .zip(&found)
        .map(|(name, pair)| is_unchanged(name, pair.as_ref()));
    let puts = names
        .iter()
        .cloned()
        .zip(after)
        .map(|(name, held)| Request::RequestPut(put(name, held.to_string())));
    let written = connection.transaction(compare.collect(), puts.collect());
    Ok(written.await?.is_some())
}

/// Parses an account's balance. An account that was never written has the opening balance.
fn balance(pair: Option<&KeyValue>) -> Result<i64, FailedRequest> {
    let Some(pair) = pair else {
        return Ok(OPENING_BALANCE);
    };
    let text = String::from_utf8_lossy(&pair.value);
    text.parse().map_err(|_| {
        let detail = format!("an account contains {text:?}, which is not a number");
        errors::unexpected(&detail, Effect::None)
    })
}
