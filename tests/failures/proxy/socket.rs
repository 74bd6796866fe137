//! A connection for protocols that consist of lines and payloads of known length.

use std::net::SocketAddrV4;

use anyhow::{bail, ensure};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;

pub struct Socket(BufReader<TcpStream>);

impl Socket {
    pub fn new(stream: TcpStream) -> Socket {
        Socket(BufReader::new(stream))
    }

    pub async fn connect(address: SocketAddrV4) -> anyhow::Result<Socket> {
        let stream = TcpStream::connect(address).await?;
        stream.set_nodelay(true)?;
        Ok(Socket::new(stream))
    }

    /// Reads a line, including its CRLF.
    pub async fn line(&mut self) -> anyhow::Result<String> {
        let mut line = Vec::new();
        self.0.read_until(b'\n', &mut line).await?;
        ensure!(line.ends_with(b"\n"), "the connection is closed");
        Ok(String::from_utf8_lossy(&line).into_owned())
    }

    /// Reads a payload and the CRLF after it.
    pub async fn payload(&mut self, length: usize) -> anyhow::Result<Vec<u8>> {
        let mut payload = vec![0; length + 2];
        self.0.read_exact(&mut payload).await?;
        Ok(payload)
    }

    pub async fn send(&mut self, bytes: impl AsRef<[u8]>) -> anyhow::Result<()> {
        Ok(self.0.write_all(bytes.as_ref()).await?)
    }

    /// Waits for data without consuming it. Returns false if the connection is closed instead.
    pub async fn has_data(&mut self) -> bool {
        self.0.fill_buf().await.is_ok_and(|data| !data.is_empty())
    }

    /// Waits for a response to this client, unless the client disconnects first.
    pub async fn while_open<T>(
        &mut self,
        response: impl Future<Output = anyhow::Result<T>>,
    ) -> anyhow::Result<T> {
        tokio::select! {
            biased;
            response = response => response,
            false = self.has_data() => bail!("the client has disconnected"),
        }
    }
}
