//! Replays a linearization of a register, independently of the checker that found it.

use elle_rs::history::pairs::{Outcome as Ended, Pair, pair};
use elle_rs::history::{Action, Event, Key, Value};
use rustc_hash::FxHashMap;

/// Checks that `witness`, a list of invocation indexes, explains all results on `key`. It must contain each
/// acknowledged operation exactly once, contain no failed operation, and respect real time.
pub fn verify(events: &[Event], key: Key, witness: &[u64]) -> Result<(), String> {
    let action = |position: u32| match &events[position as usize] {
        Event::Op(op) if op.action.key() == Some(key) => Some(&op.action),
        _ => None,
    };
    let pairs = pair(events)
        .map_err(|error| error.to_string())?
        .into_iter()
        .filter(|pair| pair.outcome != Ended::Fail && action(pair.invoke).is_some());
    let mut left: FxHashMap<u64, Pair> = pairs
        .map(|pair| (events[pair.invoke as usize].index(), pair))
        .collect();
    let (mut value, mut latest) = (None, 0);
    for index in witness {
        let pair = left.remove(index).ok_or_else(|| {
            format!(
                "event {index} is not an invocation on key {key}, belongs to a failed operation, or appears twice"
            )
        })?;
        let response = pair.complete.filter(|_| pair.outcome == Ended::Ok);
        if response.is_some_and(|completed| completed < latest) {
            return Err(format!(
                "operation {index} completed before another operation started, but the witness orders them the other \
                 way around"
            ));
        }
        latest = latest.max(pair.invoke);
        let done = action(response.unwrap_or(pair.invoke));
        value = done
            .and_then(|action| replay(action, response.is_some(), value))
            .ok_or_else(|| {
                format!("the result of operation {index} is impossible when the value is {value:?}")
            })?;
    }
    match left.iter().find(|(_, pair)| pair.outcome == Ended::Ok) {
        Some((index, _)) => Err(format!("operation {index} is missing")),
        None => Ok(()),
    }
}

/// Returns the value after an operation, or `None` if the operation is impossible while the register holds `now`.
fn replay(action: &Action, has_response: bool, now: Option<Value>) -> Option<Option<Value>> {
    match *action {
        Action::Read { value, .. } => (has_response && value == now).then_some(now),
        Action::Write { value, .. } => Some(Some(value)),
        Action::Swap { value, old, .. } => (!has_response || old == now).then_some(Some(value)),
        Action::Cas {
            expected,
            value,
            swapped,
            ..
        } => {
            // A pending compare-and-set that appears in a witness is assumed to have succeeded.
            let applied = swapped || !has_response;
            (applied == (now == Some(expected))).then_some(if applied { Some(value) } else { now })
        }
        Action::Txn { .. } => None,
    }
}
