//! Maps workload operations to requests. A register is the last message on a subject, and a list is all messages on a
//! subject.

use elle_rs::history::{Action, Key, Step, Value};
use keyquake_formats::canary::Canary;
use keyquake_record::{KeyChange, NumberedChange, RequestKind, RevisionResponse};
use keyquake_workloads::{Collection, CollectionKind, ObjectAction, RevisionLog};

use super::connection::Connection;
use super::jetstream::{self, Failure, Stored, Streams};
use crate::encoding::{self, ValueReader};

/// Runs operations over a connection.
pub(super) struct Operations<'a> {
    connection: &'a mut Connection,
    streams: &'a Streams,
    canary: &'a Canary,
    log: &'a RevisionLog,
    reader: ValueReader<'a>,
}

impl<'a> Operations<'a> {
    pub(super) fn new(
        connection: &'a mut Connection,
        streams: &'a Streams,
        canary: &'a Canary,
        log: &'a RevisionLog,
    ) -> Self {
        Operations {
            connection,
            streams,
            canary,
            log,
            reader: ValueReader::new(canary),
        }
    }

    /// Describes any corrupt values that were read.
    pub(super) fn note(self) -> Option<String> {
        self.reader.note()
    }

    /// Runs an operation on a register or list, and returns it with its results.
    pub(super) async fn action(&mut self, action: &Action) -> Result<Action, Failure> {
        match action {
            Action::Read { key, .. } => {
                let last = self.last(&register(*key)).await;
                let last = self.streams.found(last)?;
                let value = last.map(|last| self.reader.value(*key, &last.bytes));
                Ok(Action::Read { key: *key, value })
            }
            Action::Write { key, value } => {
                self.publish(&register(*key), None, *key, *value).await?;
                Ok(action.clone())
            }
            Action::Cas {
                key,
                expected,
                value,
                ..
            } => Ok(Action::Cas {
                key: *key,
                expected: *expected,
                value: *value,
                swapped: self.compare_and_set(*key, *expected, *value).await?,
            }),
            Action::Txn { steps } => match &steps[..] {
                [Step::Append { key, value }] => {
                    let subject = jetstream::list(&encoding::list(*key));
                    self.publish(&subject, None, *key, *value).await?;
                    Ok(action.clone())
                }
                [Step::Read { key, .. }] => {
                    let subject = jetstream::list(&encoding::list(*key));
                    let list = Some(self.elements(&subject, *key).await?);
                    let steps = vec![Step::Read { key: *key, list }];
                    Ok(Action::Txn { steps })
                }
                _ => Err(Failure::unsupported()),
            },
            Action::Swap { .. } => Err(Failure::unsupported()),
        }
    }

    /// Runs an operation on a stream, and returns it with its results.
    pub(super) async fn object(&mut self, action: &ObjectAction) -> Result<ObjectAction, Failure> {
        match *action {
            ObjectAction::Add {
                to,
                element,
                lifetime_ms: None,
                ..
            } if is_stream(to) => {
                self.publish(&stream(to.key), None, to.key, element).await?;
                Ok(action.clone())
            }
            ObjectAction::Elements { of, way, .. } if is_stream(of) => {
                let elements = Some(self.elements(&stream(of.key), of.key).await?);
                Ok(ObjectAction::Elements { of, way, elements })
            }
            ObjectAction::Size { of, .. } if is_stream(of) => {
                let elements = self.elements(&stream(of.key), of.key).await?;
                let size = Some(elements.len() as u64);
                Ok(ObjectAction::Size { of, size })
            }
            _ => Err(Failure::unsupported()),
        }
    }

    /// Writes the value if the register holds `expected` and no other message has been published since it was read.
    async fn compare_and_set(
        &mut self,
        key: Key,
        expected: Value,
        value: Value,
    ) -> Result<bool, Failure> {
        let subject = register(key);
        let last = self.last(&subject).await;
        // Nothing has been written yet, so if this read fails, the operation definitely had no effect.
        let Some(last) = last.map_err(Failure::without_effect)? else {
            return Ok(false);
        };
        if self.reader.value(key, &last.bytes) != expected {
            return Ok(false);
        }
        let published = self.publish(&subject, Some(last.sequence), key, value);
        published.await.map(|()| true)
    }

    async fn publish(
        &mut self,
        subject: &str,
        expected: Option<u64>,
        key: Key,
        value: Value,
    ) -> Result<(), Failure> {
        let payload = encoding::value(self.canary, key, value);
        let written = vec![KeyChange::put(subject.as_bytes(), &payload)];
        let sent_ns = self.log.sending(&written);
        let sequence = jetstream::publish(self.connection, subject, expected, &payload).await?;
        self.log.received(RevisionResponse {
            revision: Some(sequence),
            written,
            ..response(sent_ns, RequestKind::Write, subject, &[])
        });
        Ok(())
    }

    async fn last(&mut self, subject: &str) -> Result<Option<Stored>, Failure> {
        let sent_ns = self.log.sending(&[]);
        let last = jetstream::last(self.connection, subject).await?;
        let recorded = response(sent_ns, RequestKind::Read, subject, last.as_slice());
        self.log.received(recorded);
        Ok(last)
    }

    async fn elements(&mut self, subject: &str, key: Key) -> Result<Vec<Value>, Failure> {
        let sent_ns = self.log.sending(&[]);
        let all = jetstream::all(self.connection, subject).await;
        let all = self.streams.found(all)?;
        // Record this as a read of past state, because every message except the last is an earlier revision of the
        // subject.
        let recorded = response(sent_ns, RequestKind::PastRead, subject, &all);
        self.log.received(recorded);
        let elements = all.iter().map(|one| self.reader.value(key, &one.bytes));
        Ok(elements.collect())
    }
}

/// Describes a response that returned these messages, for the revision log.
fn response(sent_ns: u64, kind: RequestKind, subject: &str, read: &[Stored]) -> RevisionResponse {
    let numbered = |message: &Stored| NumberedChange {
        revision: message.sequence,
        change: KeyChange::put(subject.as_bytes(), &message.bytes),
    };
    RevisionResponse {
        sent_ns,
        kind,
        stream: jetstream::stream_of(subject).to_owned(),
        revision: None,
        written: Vec::new(),
        read: read.iter().map(numbered).collect(),
    }
}

fn register(key: Key) -> String {
    jetstream::register(&encoding::register(key))
}

fn is_stream(collection: Collection) -> bool {
    collection.kind == CollectionKind::Stream
}

/// Returns the subject of a stream's entries.
fn stream(key: Key) -> String {
    jetstream::list(&format!("kq-x-{key}"))
}
