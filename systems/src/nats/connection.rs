//! A connection that sends each request once and waits for its response. It never reconnects or retries.

use std::net::SocketAddr;

use bytes::Bytes;
use futures_util::{FutureExt, SinkExt, StreamExt};
use keyquake_workloads::ClientError;
use keyquake_workloads::ClientErrorKind::{ConnectFailed, ConnectionLost};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_util::codec::Framed;

use super::frames::{Codec, Frame, publication};
use crate::errors::{self, CONNECT_TIMEOUT};

/// The CONNECT command. It enables headers, because the server reports "no responders" in a header.
const CONNECT: &str = r#"CONNECT {"verbose":false,"pedantic":false,"headers":true,"no_responders":true,"protocol":1,"lang":"rust","version":"1","name":"keyquake"}"#;
const PONG: &[u8] = b"PONG\r\n";
/// The status returned when no server is subscribed to a request's subject.
const NO_RESPONDERS: u16 = 503;

/// The response to a request.
pub(super) enum Reply {
    Payload(Bytes),
    /// No server is subscribed to this subject.
    NoResponders,
}

/// An open connection. Dropping it closes the socket, even if a request is in flight.
pub(super) struct Connection {
    frames: Framed<TcpStream, Codec>,
    /// The subject prefix for responses.
    inbox: String,
    requests: u64,
    max_payload: usize,
}

impl Connection {
    pub(super) async fn open(address: SocketAddr) -> Result<Self, ClientError> {
        let opened = timeout(CONNECT_TIMEOUT, Self::greet(address)).await;
        opened.unwrap_or_else(|_| Err(errors::connect_timed_out()))
    }

    async fn greet(address: SocketAddr) -> Result<Self, ClientError> {
        let stream = TcpStream::connect(address)
            .await
            .map_err(|error| errors::connect_failed(&error))?;
        let no_delay = stream.set_nodelay(true);
        no_delay.map_err(|error| errors::connect_failed(&error))?;
        let random = getrandom::u64().map_err(|error| ConnectFailed.with(error.to_string()))?;
        let mut connection = Self {
            frames: Framed::new(stream, Codec),
            inbox: format!("_INBOX.{random:016x}"),
            requests: 0,
            max_payload: 0,
        };
        match connection.next().await? {
            Frame::Info { max_payload } => connection.max_payload = max_payload,
            other => {
                return Err(
                    ConnectFailed.with(format!("expected INFO from the server, but got {other:?}"))
                );
            }
        }
        let greeting = format!("{CONNECT}\r\nSUB {}.* 1\r\nPING\r\n", connection.inbox);
        connection.send(greeting.into_bytes()).await?;
        // The PONG confirms that the server has processed everything before the PING.
        loop {
            match connection.next().await? {
                Frame::Pong => return Ok(connection),
                Frame::Error(text) => return Err(ConnectFailed.with(text)),
                _ => {}
            }
        }
    }

    /// Returns true if the connection is open. Drains any late responses and cluster updates that the server has
    /// sent.
    pub(super) async fn is_open(&mut self) -> bool {
        while let Some(sent) = self.frames.next().now_or_never() {
            match sent {
                Some(Ok(Frame::Ping)) if self.send(PONG.to_vec()).await.is_ok() => {}
                Some(Ok(Frame::Ping | Frame::Error(_)) | Err(_)) | None => return false,
                Some(Ok(_)) => {}
            }
        }
        true
    }

    /// Returns the maximum payload size that the server accepts, in bytes.
    pub(super) fn max_payload(&self) -> usize {
        self.max_payload
    }

    /// Sends a message once and waits for its response.
    pub(super) async fn request(
        &mut self,
        subject: &str,
        field: Option<(&str, u64)>,
        payload: &[u8],
    ) -> Result<Reply, ClientError> {
        self.requests += 1;
        let inbox = format!("{}.{}", self.inbox, self.requests);
        self.send(publication(subject, &inbox, field, payload))
            .await?;
        loop {
            match self.next().await? {
                Frame::Message(response) if response.subject == inbox => {
                    return Ok(match response.status {
                        Some(NO_RESPONDERS) => Reply::NoResponders,
                        _ => Reply::Payload(response.payload),
                    });
                }
                Frame::Ping => self.send(PONG.to_vec()).await?,
                Frame::Error(text) => return Err(ConnectionLost.with(text)),
                _ => {}
            }
        }
    }

    async fn send(&mut self, frames: Vec<u8>) -> Result<(), ClientError> {
        let sent = self.frames.send(frames).await;
        sent.map_err(|error| errors::connection_lost(&error))
    }

    async fn next(&mut self) -> Result<Frame, ClientError> {
        match self.frames.next().await {
            Some(frame) => frame.map_err(|error| errors::connection_lost(&error)),
            None => Err(ConnectionLost.with("closed by the server")),
        }
    }
}
