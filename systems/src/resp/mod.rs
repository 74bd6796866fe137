//! The Redis protocol (RESP2) client, with one connection per client.

mod connection;
mod counters;
mod names;
mod objects;
mod replies;
mod transaction;

use std::net::SocketAddr;
use std::sync::Arc;

use async_trait::async_trait;
use elle_rs::history::{Action, Step};
use keyquake_formats::canary::Canary;
use keyquake_workloads::{
    Capabilities, Client, ClientError, Completion, Connect, ObjectAction, Protocol,
};
use redis_protocol::resp2::types::BytesFrame;

pub(super) use connection::{Command, Connection};

use crate::encoding::{self, ValueReader};
use crate::errors::{self, Effect};
use crate::system::own_protocol;

/// elastickv's recommended compare-and-set script, verbatim.
pub(super) const COMPARE_AND_SET: &str = "if redis.call('GET',KEYS[1])==ARGV[1] then redis.call('SET',KEYS[1],ARGV[2]) return 1 else return 0 end";

pub(super) struct RespClient {
    address: SocketAddr,
    canary: Canary,
    in_slots: bool,
    connection: Option<Connection>,
}

impl RespClient {
    pub(super) fn new(address: SocketAddr, canary: Canary) -> Self {
        Self {
            address,
            canary,
            in_slots: false,
            connection: None,
        }
    }

    /// Sets whether key names are prefixed with their slot.
    pub(super) fn in_slots(self, in_slots: bool) -> Self {
        Self { in_slots, ..self }
    }
}

struct RespConnect {
    addresses: Vec<SocketAddr>,
    canary: Canary,
    capabilities: Capabilities,
}

/// The operations that Redis itself supports.
pub(super) const CAPABILITIES: Capabilities = Capabilities {
    registers: true,
    swap: true,
    compare_and_set: true,
    lists: true,
    transactions: true,
    objects: true,
    multi_key: true,
    streams: true,
    mixed_transactions: true,
    ..Capabilities::NONE
};

/// Returns a connector for the nodes at `addresses`, for a store that only speaks the Redis protocol.
pub(super) fn connector(
    addresses: Vec<SocketAddr>,
    canary: Canary,
    capabilities: Capabilities,
) -> Arc<dyn Connect> {
    Arc::new(RespConnect {
        addresses,
        canary,
        capabilities,
    })
}

impl Connect for RespConnect {
    fn connect(&self, _: Protocol, node: u16) -> Box<dyn Client> {
        let address = self.addresses[usize::from(node)];
        Box::new(RespClient::new(address, self.canary.clone()))
    }

    fn capabilities(&self, protocol: Protocol) -> Capabilities {
        own_protocol(protocol, self.capabilities)
    }
}

impl RespClient {
    /// Returns the open connection or opens a new one.
    async fn take_connection(&mut self) -> Result<Connection, ClientError> {
        let is_fine = self.connection.as_mut().is_some_and(Connection::is_silent);
        match self.connection.take() {
            Some(connection) if is_fine => Ok(connection),
            _ => Connection::open(self.address)
                .await
                .map(|connection| connection.in_slots(self.in_slots))
                .map_err(errors::not_connected),
        }
    }

    /// Keeps the connection only if the operation succeeded. After an error its state is unknown, so the client
    /// reconnects.
    fn keep_if_fine<A>(&mut self, connection: Connection, outcome: &Completion<A>) {
        if matches!(outcome, Completion::Ok(_) | Completion::Corrupt { .. }) {
            self.connection = Some(connection);
        }
    }
}

#[async_trait]
impl Client for RespClient {
    async fn invoke(&mut self, action: &Action) -> Completion {
        let mut connection = match self.take_connection().await {
            Ok(connection) => connection,
            Err(error) => return Completion::Fail(error),
        };
        let outcome = match action {
            Action::Txn { steps } => list_transaction(&mut connection, &self.canary, steps).await,
            _ => single(&mut connection, &self.canary, action).await,
        };
        self.keep_if_fine(connection, &outcome);
        outcome
    }

    async fn invoke_object(&mut self, action: &ObjectAction) -> Completion<ObjectAction> {
        let mut connection = match self.take_connection().await {
            Ok(connection) => connection,
            Err(error) => return Completion::Fail(error),
        };
        let outcome = objects::invoke(&mut connection, &self.canary, action).await;
        self.keep_if_fine(connection, &outcome);
        outcome
    }

    fn command_name(&self, action: &ObjectAction) -> Option<String> {
        objects::command_name(&self.canary, action)
    }
}

async fn single(connection: &mut Connection, canary: &Canary, action: &Action) -> Completion {
    let (command, effect) = match action {
        Action::Read { key, .. } => {
            let get = Command::new("GET").arg(encoding::register(*key));
            (get, Effect::None)
        }
        Action::Write { key, value } => {
            let set = Command::new("SET").arg(encoding::register(*key));
            let set = set.arg(encoding::value(canary, *key, *value));
            (set, Effect::Possible)
        }
        Action::Swap { key, value, .. } => {
            let set = Command::new("SET").arg(encoding::register(*key));
            let set = set.arg(encoding::value(canary, *key, *value));
            (set.arg("GET"), Effect::Possible)
        }
        Action::Cas {
            key,
            expected,
            value,
            ..
        } => {
            let eval = Command::new("EVAL").arg(COMPARE_AND_SET).arg("1");
            let eval = eval
                .arg(encoding::register(*key))
                .arg(encoding::value(canary, *key, *expected))
                .arg(encoding::value(canary, *key, *value));
            (eval, Effect::Possible)
        }
        Action::Txn { .. } => return Completion::Fail(ClientError::unsupported()),
    };
    match connection.command(command).await {
        Ok(BytesFrame::Error(error)) => errors::of_reply(&error, effect),
        Ok(reply) => single_completion(canary, action, &reply, effect),
        Err(error) => errors::indeterminate(error, effect),
    }
}

/// Converts a successful reply into a completion.
fn single_completion(
    canary: &Canary,
    action: &Action,
    reply: &BytesFrame,
    effect: Effect,
) -> Completion {
    let mut reader = ValueReader::new(canary);
    let result = match (action, reply) {
        (Action::Read { key, .. }, BytesFrame::Null) => Action::Read {
            key: *key,
            value: None,
        },
        (Action::Read { key, .. }, BytesFrame::BulkString(bytes)) => Action::Read {
            key: *key,
            value: Some(reader.value(*key, bytes)),
        },
        (Action::Write { .. }, reply) if is_ok(reply) => action.clone(),
        (Action::Swap { key, value, .. }, BytesFrame::Null) => Action::Swap {
            key: *key,
            value: *value,
            old: None,
        },
        (Action::Swap { key, value, .. }, BytesFrame::BulkString(bytes)) => Action::Swap {
            key: *key,
            value: *value,
            old: Some(reader.value(*key, bytes)),
        },
        (
            Action::Cas {
                key,
                expected,
                value,
                ..
            },
            BytesFrame::Integer(result @ (0 | 1)),
        ) => Action::Cas {
            key: *key,
            expected: *expected,
            value: *value,
            swapped: *result == 1,
        },
        _ => return errors::unexpected(reply, effect),
    };
    finish(result, reader)
}

/// Runs list appends and reads as one transaction.
async fn list_transaction(
    connection: &mut Connection,
    canary: &Canary,
    steps: &[Step],
) -> Completion {
    let command = |step: &Step| match step {
        Step::Append { key, value } => Command::new("RPUSH")
            .arg(encoding::list(*key))
            .arg(encoding::value(canary, *key, *value)),
        Step::Read { key, .. } => Command::new("LRANGE")
            .arg(encoding::list(*key))
            .arg("0")
            .arg("-1"),
    };
    let effect = Effect::of_steps(steps);
    let commands = steps.iter().map(command).collect();
    match transaction::run(connection, commands, effect).await {
        Ok(results) => exec_completion(canary, steps, &results, effect),
        Err(outcome) => outcome,
    }
}

/// Converts the results in EXEC's reply into a completion, step by step.
fn exec_completion(
    canary: &Canary,
    steps: &[Step],
    results: &[BytesFrame],
    effect: Effect,
) -> Completion {
    let mut reader = ValueReader::new(canary);
    let mut done = Vec::with_capacity(steps.len());
    for (step, result) in steps.iter().zip(results) {
        done.push(match (step, result) {
            (Step::Append { .. }, BytesFrame::Integer(_)) => step.clone(),
            (Step::Read { key, .. }, BytesFrame::Array(items)) => {
                let mut list = Vec::with_capacity(items.len());
                for item in items {
                    let BytesFrame::BulkString(bytes) = item else {
                        return errors::unexpected(item, effect);
                    };
                    list.push(reader.value(*key, bytes));
                }
                Step::Read {
                    key: *key,
                    list: Some(list),
                }
            }
            (_, other) => return errors::unexpected(other, effect),
        });
    }
    finish(Action::Txn { steps: done }, reader)
}

/// Returns true for an OK reply. A follower that forwards a SET returns the leader's "OK" as a bulk string.
fn is_ok(reply: &BytesFrame) -> bool {
    matches!(reply, BytesFrame::SimpleString(text) | BytesFrame::BulkString(text) if text == "OK")
}

fn finish(action: Action, reader: ValueReader) -> Completion {
    match reader.note() {
        Some(note) => Completion::Corrupt { action, note },
        None => Completion::Ok(action),
    }
}

#[cfg(test)]
mod tests {
    use keyquake_workloads::ClientErrorKind::Rejected;

    use super::*;

    fn bulk(text: &str) -> BytesFrame {
        BytesFrame::BulkString(text.to_owned().into())
    }

    fn canary() -> Canary {
        Canary::of_seed(1)
    }

    fn value(key: u64, value: u64) -> BytesFrame {
        bulk(&canary().text(key, value))
    }

    fn error(line: &str) -> BytesFrame {
        BytesFrame::Error(line.into())
    }

    fn ok() -> BytesFrame {
        BytesFrame::SimpleString("OK".into())
    }

    fn steps() -> Vec<Step> {
        vec![
            Step::Append { key: 1, value: 5 },
            Step::Read { key: 1, list: None },
        ]
    }

    fn queued() -> BytesFrame {
        BytesFrame::SimpleString("QUEUED".into())
    }

    fn exec_outcome(replies: &[BytesFrame]) -> Completion {
        match transaction::results(replies.to_vec(), Effect::Possible) {
            Ok(results) => exec_completion(&canary(), &steps(), &results, Effect::Possible),
            Err(outcome) => outcome,
        }
    }

    fn info(outcome: Completion, class: &str) {
        match outcome {
            Completion::Info(error) => assert!(error.to_string().starts_with(class), "{error}"),
            other => panic!("{class}: {other:?}"),
        }
    }

    #[test]
    fn replies_to_single_commands() {
        let swap = |old| Action::Swap {
            key: 1,
            value: 2,
            old,
        };
        let cas = |swapped| Action::Cas {
            key: 1,
            expected: 2,
            value: 3,
            swapped,
        };
        let read = |value| Action::Read { key: 1, value };
        let write = Action::Write { key: 1, value: 2 };
        for (invoked, reply, expected) in [
            (read(None), BytesFrame::Null, read(None)),
            (read(None), value(1, 7), read(Some(7))),
            (write.clone(), ok(), write.clone()),
            (write.clone(), bulk("OK"), write.clone()),
            (swap(None), BytesFrame::Null, swap(None)),
            (swap(None), value(1, 9), swap(Some(9))),
            (cas(false), BytesFrame::Integer(1), cas(true)),
            (cas(false), BytesFrame::Integer(0), cas(false)),
        ] {
            let outcome = single_completion(&canary(), &invoked, &reply, Effect::Possible);
            assert_eq!(outcome, Completion::Ok(expected));
        }
        for (invoked, reply) in [
            (write, BytesFrame::Null),
            (swap(None), ok()),
            (cas(false), BytesFrame::Integer(2)),
            (cas(false), BytesFrame::Null),
        ] {
            info(
                single_completion(&canary(), &invoked, &reply, Effect::Possible),
                "malformed: ",
            );
        }
        match single_completion(&canary(), &read(None), &bulk("garbage"), Effect::None) {
            Completion::Corrupt { action, note } => {
                assert_eq!(action, read(Some(keyquake_workloads::CORRUPT_VALUE)));
                assert!(note.contains("garbage"), "{note}");
            }
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn successful_transaction_returns_lists() {
        let results = BytesFrame::Array(vec![
            BytesFrame::Integer(2),
            BytesFrame::Array(vec![value(1, 4), value(1, 5)]),
        ]);
        let done = Completion::Ok(Action::Txn {
            steps: vec![
                Step::Append { key: 1, value: 5 },
                Step::Read {
                    key: 1,
                    list: Some(vec![4, 5]),
                },
            ],
        });
        assert_eq!(exec_outcome(&[ok(), queued(), queued(), results]), done);
    }

    #[test]
    fn only_discarded_transaction_fails_definitely() {
        let refused = error("ERR unsupported command 'X'");
        let outcome = exec_outcome(&[
            ok(),
            refused.clone(),
            queued(),
            error("EXECABORT Transaction discarded because of previous errors."),
        ]);
        assert_eq!(
            outcome,
            Completion::Fail(Rejected("exec-abort").with("ERR unsupported command 'X'"))
        );
        // MULTI was rejected, so the following commands ran outside a transaction.
        let busy = error("ERR busy");
        info(
            exec_outcome(&[
                busy,
                BytesFrame::Integer(1),
                BytesFrame::Array(vec![]),
                error("ERR EXEC without MULTI"),
            ]),
            "no-transaction: ",
        );
        // EXEC ran even though a step was rejected.
        let partly = BytesFrame::Array(vec![BytesFrame::Array(vec![])]);
        info(
            exec_outcome(&[ok(), refused, queued(), partly]),
            "malformed: ",
        );
        // EXEC's reply lacks a result, has an error instead of a result, or has no results at all.
        let short = BytesFrame::Array(vec![BytesFrame::Integer(1)]);
        info(
            exec_outcome(&[ok(), queued(), queued(), short]),
            "malformed: ",
        );
        let mixed = BytesFrame::Array(vec![BytesFrame::Integer(1), error("WRONGTYPE x")]);
        info(
            exec_outcome(&[ok(), queued(), queued(), mixed]),
            "unexpected: ",
        );
        info(
            exec_outcome(&[ok(), queued(), queued(), BytesFrame::Null]),
            "unexpected: ",
        );
        // An error reply to EXEC itself is classified like any other server error.
        info(
            exec_outcome(&[
                ok(),
                queued(),
                queued(),
                error("NOTLEADER leader not found"),
            ]),
            "no-leader: NOTLEADER leader not found",
        );
        let conflict = error("ERR write conflict");
        info(
            exec_outcome(&[ok(), queued(), queued(), conflict]),
            "write-conflict: ERR write conflict",
        );
        let unknown = error("ERR unsupported command 'X'");
        let refused = exec_outcome(&[ok(), queued(), queued(), unknown]);
        assert!(matches!(refused, Completion::Fail(_)), "{refused:?}");
    }
}
