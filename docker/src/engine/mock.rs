//! A mock engine for tests, which serves canned responses on a socket in a temporary directory.

use std::io::{BufRead, BufReader, Read, Write};
use std::os::unix::net::{UnixListener, UnixStream};
use std::sync::{Arc, Mutex};

use tempfile::TempDir;

use super::Engine;

/// A mock server and an [`Engine`] that is connected to it.
pub(crate) struct Mock {
    pub(crate) engine: Engine,
    /// The method and path of every request received.
    requests: Arc<Mutex<Vec<String>>>,
    _dir: TempDir,
}

impl Mock {
    /// Starts a mock server. `handler` receives a request line such as `DELETE /containers/c1?force=true` and returns
    /// the status and body. If it returns `None`, the server responds like a default engine without containers.
    pub(crate) async fn new(
        handler: impl Fn(&str) -> Option<(u16, String)> + Send + 'static,
    ) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("engine.sock");
        let listener = UnixListener::bind(&path).unwrap();
        let requests = Arc::new(Mutex::new(Vec::new()));
        let noted = requests.clone();
        std::thread::spawn(move || {
            while let Ok((stream, _)) = listener.accept() {
                // Ignore errors from clients that close the connection early.
                let _ = serve(stream, |request| {
                    noted.lock().unwrap().push(request.to_owned());
                    handler(request).unwrap_or_else(|| plain(request))
                });
            }
        });
        let endpoint = format!("unix://{}", path.display());
        Self {
            engine: Engine::at(&endpoint).await.unwrap(),
            requests,
            _dir: dir,
        }
    }

    /// Returns the number of requests that contained `pattern`.
    pub(crate) fn count(&self, pattern: &str) -> usize {
        let requests = self.requests.lock().unwrap();
        requests
            .iter()
            .filter(|request| request.contains(pattern))
            .count()
    }
}

fn plain(request: &str) -> (u16, String) {
    let (status, body) = match request {
        _ if request.contains("/version") => (200, r#"{"ApiVersion": "1.41", "Version": "4.3.1"}"#),
        _ if request.contains("/info") => (200, "{}"),
        _ => (404, r#"{"message": "there is no such thing"}"#),
    };
    (status, body.to_owned())
}

fn serve(stream: UnixStream, handler: impl FnOnce(&str) -> (u16, String)) -> std::io::Result<()> {
    let mut reader = BufReader::new(&stream);
    let mut first = String::new();
    reader.read_line(&mut first)?;
    let mut length = 0;
    loop {
        let mut line = String::new();
        reader.read_line(&mut line)?;
        let line = line.trim().to_ascii_lowercase();
        if let Some(bytes) = line.strip_prefix("content-length:") {
            length = bytes.trim().parse().unwrap_or(0);
        }
        if line.is_empty() {
            break;
        }
    }
    std::io::copy(&mut reader.by_ref().take(length), &mut std::io::sink())?;
    let request = first.rsplit_once(' ').map_or("", |(request, _)| request);
    // Like a real engine, reject a client that asks for a newer API.
    let request = request.replacen(" /v1.41/", " /", 1);
    let (status, body) = if request.contains(" /v1.") {
        (
            400,
            r#"{"message": "client version is too new"}"#.to_owned(),
        )
    } else {
        handler(&request)
    };
    write!(
        &stream,
        "HTTP/1.1 {status} Said\r\nContent-Type: application/json\r\nContent-Length: {}\r\nConnection: close\r\n\r\n{body}",
        body.len()
    )
}
