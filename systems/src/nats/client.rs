//! A client for one node. The node forwards each request to the leader of the stream.

use std::net::SocketAddr;
use std::sync::Arc;

use async_trait::async_trait;
use elle_rs::history::Action;
use keyquake_formats::canary::Canary;
use keyquake_workloads::{Client, ClientError, Completion, ObjectAction, RevisionLog};

use super::connection::Connection;
use super::jetstream::{Failure, Streams};
use super::operations::Operations;
use crate::errors::{self, Effect};

pub(super) struct NatsClient {
    address: SocketAddr,
    canary: Canary,
    streams: Arc<Streams>,
    log: RevisionLog,
    connection: Option<Connection>,
}

impl NatsClient {
    pub(super) fn new(
        address: SocketAddr,
        canary: Canary,
        streams: Arc<Streams>,
        log: RevisionLog,
    ) -> Self {
        Self {
            address,
            canary,
            streams,
            log,
            connection: None,
        }
    }

    /// Returns the open connection or opens a new one.
    async fn take_connection(&mut self) -> Result<Connection, ClientError> {
        if let Some(mut connection) = self.connection.take()
            && connection.is_open().await
        {
            return Ok(connection);
        }
        let opened = Connection::open(self.address).await;
        opened.map_err(errors::not_connected)
    }

    /// Returns a connection that is ready for the operation. The error is the completion of an operation that was
    /// never sent.
    async fn prepare<A>(&mut self, effect: Effect) -> Result<Connection, Completion<A>> {
        let mut connection = self.take_connection().await.map_err(Completion::Fail)?;
        // A read must not create the streams, because that would mask their loss.
        if effect == Effect::Possible {
            let created = self.streams.make(&mut connection).await;
            created.map_err(|failure| failure.completion(effect))?;
        }
        Ok(connection)
    }

    /// Builds the completion. After any error, the connection is dropped so that the next operation reconnects.
    fn finish<A>(
        &mut self,
        connection: Connection,
        done: Result<A, Failure>,
        note: Option<String>,
        effect: Effect,
    ) -> Completion<A> {
        match (done, note) {
            (Err(failure), _) => failure.completion(effect),
            (Ok(action), Some(note)) => {
                self.connection = Some(connection);
                Completion::Corrupt { action, note }
            }
            (Ok(action), None) => {
                self.connection = Some(connection);
                Completion::Ok(action)
            }
        }
    }
}

#[async_trait]
impl Client for NatsClient {
    async fn invoke(&mut self, action: &Action) -> Completion {
        let effect = Effect::of(action);
        let mut connection = match self.prepare(effect).await {
            Ok(connection) => connection,
            Err(unsent) => return unsent,
        };
        let mut operations =
            Operations::new(&mut connection, &self.streams, &self.canary, &self.log);
        let done = operations.action(action).await;
        let note = operations.note();
        self.finish(connection, done, note, effect)
    }

    async fn invoke_object(&mut self, action: &ObjectAction) -> Completion<ObjectAction> {
        let effect = Effect::of_object(action);
        let mut connection = match self.prepare(effect).await {
            Ok(connection) => connection,
            Err(unsent) => return unsent,
        };
        let mut operations =
            Operations::new(&mut connection, &self.streams, &self.canary, &self.log);
        let done = operations.object(action).await;
        let note = operations.note();
        self.finish(connection, done, note, effect)
    }
}
