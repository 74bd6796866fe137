//! New keys, each added in a transaction that compares a hundred others.

use std::sync::atomic::{AtomicBool, Ordering};

use elle_rs::history::Value as Element;
use etcd_wire::request_op::Request;
use keyquake_formats::canary::Canary;
use keyquake_workloads::ClientErrorKind::Aborted;
use keyquake_workloads::{Collection, Completion};

use super::collections::put_element;
use super::connection::{Connection, Unanswered};
use super::messages::{KeyRange, exist, put};

/// The number of the other keys: etcd allows 128 steps in one transaction.
const OTHERS: u64 = 100;
/// How often each insert compares all of them. A kill within that time shows a node that saves the index of an entry
/// before the entry. More comparisons widen it, at 0.16 ms of processor time each, which the other clients lack.
const COMPARISONS: usize = 5;

/// The other keys: `.` comes next after `-`.
fn others() -> KeyRange {
    KeyRange {
        first: "kq-o-".into(),
        end: "kq-o.".into(),
    }
}

/// Adds an element. `has_others` tells all clients of a run that the other keys were written.
pub(super) async fn insert(
    connection: &mut Connection,
    canary: &Canary,
    has_others: &AtomicBool,
    to: Collection,
    element: Element,
) -> Result<Completion<()>, Unanswered> {
    if !has_others.load(Ordering::Relaxed) {
        write_others(connection, canary).await?;
        has_others.store(true, Ordering::Relaxed);
    }
    let compare = vec![exist(others(), true); COMPARISONS];
    let steps = vec![Request::RequestPut(put_element(canary, to, element))];
    Ok(match connection.transaction(compare, steps).await? {
        Some(_) => Completion::Ok(()),
        None => Completion::Fail(Aborted("missing-keys").with(format!(
            "{OTHERS} keys that were written are not there; nothing was written"
        ))),
    })
}

/// Writes the other keys, unless another client has. On an error the insert is not sent.
async fn write_others(connection: &mut Connection, canary: &Canary) -> Result<(), Unanswered> {
    let puts = (0..OTHERS).map(|number| {
        let value = canary.text(Element::MAX, number);
        Request::RequestPut(put(format!("kq-o-{number}"), value))
    });
    let written = connection.transaction(vec![exist(others(), false)], puts.collect());
    match written.await {
        Ok(_) => Ok(()),
        Err(Completion::Info(error)) => Err(Completion::Fail(error)),
        Err(other) => Err(other),
    }
}
