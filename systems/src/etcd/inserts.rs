//! Inserts new keys. Each insert is a transaction whose condition checks a hundred other keys, which makes it slow to
//! apply. While a node has a [backlog](super::backlog), the condition checks only one key.

use std::sync::atomic::{AtomicBool, Ordering};

use elle_rs::history::Value as Element;
use etcd_wire::request_op::Request;
use keyquake_formats::canary::Canary;
use keyquake_workloads::ClientErrorKind::Aborted;
use keyquake_workloads::{Collection, Completion};

use super::collections::put_element;
use super::connection::{Connection, FailedRequest};
use super::messages::{KeyRange, exist, put};

/// The number of other keys that each insert compares. etcd allows 128 steps per transaction.
const OTHERS: u64 = 100;
/// How many times each insert compares all other keys. Killing a node during the comparisons reveals whether it
/// persists its applied index before the entry's data. More comparisons widen that window, but each takes 0.16 ms of
/// CPU time away from the other clients.
const COMPARISONS: usize = 5;

/// Returns the range of the keys that each insert compares. `.` is the character after `-`.
fn others() -> KeyRange {
    KeyRange {
        first: "kq-o-".into(),
        end: "kq-o.".into(),
    }
}

/// Adds an element. `has_others` is shared by all clients of a run, and records whether the keys that inserts compare
/// have been written.
pub(super) async fn insert(
    connection: &mut Connection,
    canary: &Canary,
    has_others: &AtomicBool,
    to: Collection,
    element: Element,
    is_slow: bool,
) -> Result<Completion<()>, FailedRequest> {
    if !has_others.load(Ordering::Relaxed) {
        write_others(connection, canary).await?;
        has_others.store(true, Ordering::Relaxed);
    }
    let compare = if is_slow {
        vec![exist(others(), true); COMPARISONS]
    } else {
        let first_key = KeyRange {
            end: "kq-o-1".into(),
            ..others()
        };
        vec![exist(first_key, true)]
    };
    let steps = vec![Request::RequestPut(put_element(canary, to, element))];
    Ok(match connection.transaction(compare, steps).await? {
        Some(_) => Completion::Ok(()),
        None => Completion::Fail(Aborted("missing-keys").with(format!(
            "the insert requires {OTHERS} keys that were written earlier, but they are missing; nothing was written"
        ))),
    })
}

/// Writes the keys that inserts compare, unless another client has already written them. On error, the insert is not
/// sent.
async fn write_others(connection: &mut Connection, canary: &Canary) -> Result<(), FailedRequest> {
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
