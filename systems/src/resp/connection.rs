//! A connection that sends each command once. It never reconnects or retries (see `tests/mock/no_hidden_retry.rs`).

use std::io;
use std::net::SocketAddr;

use bytes::Bytes;
use futures_util::{FutureExt, SinkExt, StreamExt, stream};
use keyquake_workloads::ClientError;
use keyquake_workloads::ClientErrorKind::ConnectionLost;
use redis_protocol::codec::Resp2;
use redis_protocol::resp2::types::BytesFrame;
use tokio::net::TcpStream;
use tokio_util::codec::Framed;

use crate::errors::{self, CONNECT_TIMEOUT};
use crate::slots::in_slot;

/// A command's name and its arguments.
#[derive(Default)]
pub(crate) struct Command(Vec<BytesFrame>);

impl Command {
    pub fn new(name: &str) -> Self {
        Self::default().arg(name)
    }

    pub fn arg(mut self, arg: impl AsRef<[u8]>) -> Self {
        let arg = Bytes::copy_from_slice(arg.as_ref());
        self.0.push(BytesFrame::BulkString(arg));
        self
    }

    pub fn name(&self) -> Option<&str> {
        match self.0.first()? {
            BytesFrame::BulkString(name) => std::str::from_utf8(name).ok(),
            _ => None,
        }
    }
}

/// An open connection. Dropping it closes the socket, even if a command is in flight.
pub(crate) struct Connection {
    frames: Framed<TcpStream, Resp2>,
    /// Whether key names are prefixed with their slot.
    in_slots: bool,
}

impl Connection {
    pub async fn open(address: SocketAddr) -> Result<Self, ClientError> {
        let connected = tokio::time::timeout(CONNECT_TIMEOUT, TcpStream::connect(address)).await;
        let failed = |error: io::Error| errors::connect_failed(&error);
        let stream = connected
            .map_err(|_| errors::connect_timed_out())?
            .map_err(failed)?;
        stream.set_nodelay(true).map_err(failed)?;
        Ok(Self {
            frames: Framed::new(stream, Resp2::default()),
            in_slots: false,
        })
    }

    pub fn in_slots(self, in_slots: bool) -> Self {
        Self { in_slots, ..self }
    }

    /// Returns true if the server has sent nothing unsolicited. False means that the server has closed the connection
    /// or replied to a command twice, in which case the second reply would be mistaken for the reply to the next
    /// command.
    pub fn is_silent(&mut self) -> bool {
        self.frames.next().now_or_never().is_none()
    }

    /// Sends a command and reads its reply. A server error is returned as a reply.
    pub async fn command(&mut self, command: Command) -> Result<BytesFrame, ClientError> {
        self.send([command]).await?;
        self.reply().await
    }

    /// Pipelines several commands and reads all their replies.
    pub async fn commands(
        &mut self,
        commands: Vec<Command>,
    ) -> Result<Vec<BytesFrame>, ClientError> {
        let count = commands.len();
        let mut replies = Vec::with_capacity(count);
        self.send(commands).await?;
        for _ in 0..count {
            replies.push(self.reply().await?);
        }
        Ok(replies)
    }

    async fn send(
        &mut self,
        commands: impl IntoIterator<Item = Command>,
    ) -> Result<(), ClientError> {
        let in_slots = self.in_slots;
        let spell = move |arg| match &arg {
            BytesFrame::BulkString(name) if in_slots => {
                in_slot(name).map_or(arg, |name| BytesFrame::BulkString(name.into()))
            }
            _ => arg,
        };
        let frames = commands.into_iter();
        let frames =
            frames.map(|Command(args)| BytesFrame::Array(args.into_iter().map(spell).collect()));
        let sent = self
            .frames
            .send_all(&mut stream::iter(frames.map(Ok)))
            .await;
        sent.map_err(|error| errors::connection_lost(&error))
    }

    async fn reply(&mut self) -> Result<BytesFrame, ClientError> {
        match self.frames.next().await {
            Some(reply) => reply.map_err(|error| errors::connection_lost(&error)),
            None => Err(ConnectionLost.with("closed by the server")),
        }
    }
}
