//! Transactions that pipeline MULTI, the commands and EXEC.

use keyquake_workloads::ClientErrorKind::Rejected;
use keyquake_workloads::Completion;
use redis_protocol::resp2::types::BytesFrame;

use super::{Command, Connection, is_ok};
use crate::errors::{self, Effect};

/// Runs the commands as one transaction. Returns the result of each command, or the completion if the transaction
/// failed.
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

/// Extracts the results from the replies to a transaction.
///
/// The reply to EXEC determines the outcome. A rejected MULTI is never a definite failure, because the following
/// steps were already sent and ran individually.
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
