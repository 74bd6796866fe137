//! Proxies the Redis protocol. A transaction counts as one request.

use std::net::SocketAddrV4;
use std::sync::Arc;

use tokio::net::TcpStream;

use super::injector::{Injector, Kind, Request};
use super::socket::Socket;

const WRITES: &str = "DEL EVAL EXPIRE GETDEL HDEL HINCRBY HMSET HSET INCR LREM PEXPIRE RPUSH SADD SET SETEX SETNX \
                      SREM XADD ZADD ZINCRBY ZREM";
const STATUS_QUERIES: [&[u8]; 2] = [b"PING", b"ROLE"];

struct Commands<'a> {
    frames: Vec<Vec<u8>>,
    store: &'a mut Socket,
}

pub async fn serve(
    client: TcpStream,
    store: SocketAddrV4,
    injector: Arc<Injector<Vec<u8>>>,
) -> anyhow::Result<()> {
    let (mut client, mut store) = (Socket::new(client), Socket::connect(store).await?);
    loop {
        let frames = tokio::select! {
            biased;
            // An unsolicited response must not be mistaken for the response to the next command.
            _ = store.has_data() => return Ok(()),
            frames = read_request(&mut client) => frames?,
        };
        let kind = kind(&frames);
        let request = Commands {
            frames,
            store: &mut store,
        };
        let response = match kind {
            Some(kind) => client.while_open(injector.handle(kind, request)).await?,
            None => request.forward().await?,
        };
        client.send(response).await?;
    }
}

async fn read_request(client: &mut Socket) -> anyhow::Result<Vec<Vec<u8>>> {
    let mut frames = vec![read_frame(client).await?];
    while argument(&frames[0], 0) == b"MULTI" && argument(&frames[frames.len() - 1], 0) != b"EXEC" {
        frames.push(read_frame(client).await?);
    }
    Ok(frames)
}

async fn read_frame(socket: &mut Socket) -> anyhow::Result<Vec<u8>> {
    let (mut frame, mut missing) = (Vec::new(), 1);
    while missing > 0 {
        let line = socket.line().await?;
        frame.extend_from_slice(line.as_bytes());
        missing -= 1;
        // A null has the length -1, which does not parse.
        match (&line[..1], line[1..].trim_end().parse::<usize>()) {
            ("*", Ok(elements)) => missing += elements,
            ("$", Ok(length)) => frame.append(&mut socket.payload(length).await?),
            _ => {}
        }
    }
    Ok(frame)
}

/// Returns a command's name (0) or key (1), neither of which contains a line break.
fn argument(frame: &[u8], index: usize) -> &[u8] {
    let line = frame.split(|byte| *byte == b'\n').nth(2 + 2 * index);
    line.unwrap_or_default().trim_ascii_end()
}

fn kind(frames: &[Vec<u8>]) -> Option<Kind> {
    let first = &frames[0];
    let mut names = frames.iter().map(|frame| argument(frame, 0));
    if STATUS_QUERIES.contains(&argument(first, 0)) {
        None
    } else if first.starts_with(b"*3\r\n$3\r\nSET") && argument(first, 1).starts_with(b"kq-r-") {
        Some(Kind::Put)
    } else if names.any(|name| WRITES.split(' ').any(|write| write.as_bytes() == name)) {
        Some(Kind::Write)
    } else {
        Some(Kind::Read)
    }
}

impl Request for Commands<'_> {
    type Response = Vec<u8>;

    fn parts(&mut self) -> Vec<&mut [u8]> {
        self.frames.iter_mut().map(Vec::as_mut_slice).collect()
    }

    fn body(response: &Vec<u8>) -> &[u8] {
        response
    }

    fn rejection(&self, message: &str) -> Vec<u8> {
        let before_exec = match self.frames.len().checked_sub(2) {
            Some(steps) => format!("+OK\r\n{}", "+QUEUED\r\n".repeat(steps)),
            None => String::new(),
        };
        format!("{before_exec}-ERR {message}\r\n").into_bytes()
    }

    fn acknowledgment(&self) -> Option<Vec<u8>> {
        Some(b"+OK\r\n".to_vec())
    }

    async fn forward(self) -> anyhow::Result<Vec<u8>> {
        self.store.send(self.frames.concat()).await?;
        let mut responses = Vec::new();
        for _ in &self.frames {
            responses.append(&mut read_frame(self.store).await?);
        }
        Ok(responses)
    }
}
