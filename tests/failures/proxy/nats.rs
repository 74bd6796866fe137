//! Proxies the NATS protocol, for clients that have one request in flight.

use std::net::SocketAddrV4;
use std::sync::Arc;

use serde_json::json;
use tokio::net::TcpStream;

use super::injector::{Injector, Kind, Request};
use super::socket::Socket;

#[derive(Clone)]
pub struct Frame {
    /// The operation and its arguments. A message starts with its subject, and a request continues with its inbox.
    words: Vec<Vec<u8>>,
    payload: Vec<u8>,
}

struct Publication<'a> {
    frame: Frame,
    store: &'a mut Socket,
}

pub async fn serve(
    client: TcpStream,
    store: SocketAddrV4,
    injector: Arc<Injector<Frame>>,
) -> anyhow::Result<()> {
    let (mut client, mut store) = (Socket::new(client), Socket::connect(store).await?);
    loop {
        let frame = tokio::select! {
            _ = client.has_data() => Frame::read(&mut client).await?,
            _ = store.has_data() => {
                client.send(Frame::read(&mut store).await?.bytes()).await?;
                continue;
            }
        };
        let Some(kind) = frame.kind() else {
            store.send(frame.bytes()).await?;
            continue;
        };
        let inbox = frame.words[2].clone();
        let request = Publication {
            frame,
            store: &mut store,
        };
        let mut response = client.while_open(injector.handle(kind, request)).await?;
        response.words[1] = inbox;
        client.send(response.bytes()).await?;
    }
}

impl Frame {
    fn new(line: &str, payload: Vec<u8>) -> Frame {
        let words = line.split_whitespace().map(Vec::from).collect();
        Frame { words, payload }
    }

    async fn read(socket: &mut Socket) -> anyhow::Result<Frame> {
        let line = socket.line().await?;
        let payload = match Vec::from_iter(line.split_whitespace())[..] {
            ["PUB" | "HPUB" | "MSG" | "HMSG", .., length] => {
                socket.payload(length.parse()?).await?
            }
            _ => Vec::new(),
        };
        Ok(Frame::new(&line, payload))
    }

    fn bytes(&self) -> Vec<u8> {
        [&self.words.join(&b' ')[..], b"\r\n", &self.payload].concat()
    }

    fn kind(&self) -> Option<Kind> {
        let subject = self.words.get(1)?;
        match &self.words[0][..] {
            b"PUB" if subject.starts_with(b"$JS.API.STREAM.MSG.GET.") => Some(Kind::Read),
            b"PUB" if subject.starts_with(b"$KV.") => Some(Kind::Put),
            b"PUB" | b"HPUB" if !subject.starts_with(b"$JS.") => Some(Kind::Write),
            _ => None,
        }
    }
}

impl Request for Publication<'_> {
    type Response = Frame;

    fn parts(&mut self) -> Vec<&mut [u8]> {
        vec![&mut self.frame.words[1], &mut self.frame.payload]
    }

    fn body(response: &Frame) -> &[u8] {
        &response.payload
    }

    fn rejection(&self, message: &str) -> Frame {
        let body = json!({"error": {"code": 503, "description": message}}).to_string();
        let line = format!("MSG inbox 1 {}", body.len());
        Frame::new(&line, format!("{body}\r\n").into_bytes())
    }

    async fn forward(self) -> anyhow::Result<Frame> {
        self.store.send(self.frame.bytes()).await?;
        loop {
            let frame = Frame::read(self.store).await?;
            match &frame.words[..] {
                [_, subject, ..] if *subject == self.frame.words[2] => return Ok(frame),
                [operation] if operation == b"PING" => self.store.send("PONG\r\n").await?,
                _ => {}
            }
        }
    }
}
