//! MULTI, some commands and EXEC, sent in one go.

use keyquake_workloads::ClientErrorKind::Rejected;
use keyquake_workloads::Completion;
use redis_protocol::resp2::types::BytesFrame;

use super::{Command, Connection, is_ok};
use crate::errors::{self, Effect};

/// Runs the commands as one transaction: the result of each, or the completion of a failed one.
pub(super) async fn run<A>(
    connection: &mut Connection,
    commands: Vec<Command>,
    effect: Effect,
) -> Result<Vec<BytesFrame>, Completion<A>> {
    let mut all = vec![Command::new("MULTI")];
    all.extend(commands);
    all.push(Command::new("EXEC"));
    match connection.commands(all).await {
        Ok(replies) => results(replies, effect),
        Err(error) => Err(errors::indeterminate(error, effect)),
    }
}

/// The results in the replies to a transaction.
///
/// EXEC's own answer decides. A refused MULTI is never definite: the steps behind it were on their
/// way already, and ran one by one.
pub(super) fn results<A>(
    mut replies: Vec<BytesFrame>,
    effect: Effect,
) -> Result<Vec<BytesFrame>, Completion<A>> {
    let Some(exec) = replies.pop().filter(|_| !replies.is_empty()) else {
        return Err(errors::unexpected(&BytesFrame::Array(replies), effect));
    };
    let (multi, queued) = (&replies[0], &replies[1..]);
    match multi {
        reply if is_ok(reply) => {}
        BytesFrame::Error(error) => return Err(errors::outside_transaction(error, effect)),
        other => return Err(errors::unexpected(other, effect)),
    }
    let refused = queued.iter().find_map(|reply| match reply {
        BytesFrame::Error(error) => Some(error),
        _ => None,
    });
    match (exec, refused) {
        (BytesFrame::Error(error), Some(cause)) if error.starts_with("EXECABORT") => {
            Err(errors::aborted(cause))
        }
        (BytesFrame::Error(error), _) => Err(errors::of_reply(&error, effect)),
        (BytesFrame::Array(results), None) if results.len() == queued.len() => Ok(results),
        // A null reply is how Redis aborts a transaction. Other stores may use it for their own conflicts.
        (BytesFrame::Null, _) => {
            let error = Rejected("unexpected").with("EXEC returned a null reply");
            Err(errors::indeterminate(error, effect))
        }
        (other, _) => Err(errors::unexpected(&other, effect)),
    }
}
