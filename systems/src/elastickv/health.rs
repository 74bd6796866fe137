//! HTTP health checks.

use std::net::SocketAddr;
use std::time::Duration;

use crate::{errors, http};

/// Returns true if a node is the leader and a majority confirms its leadership.
pub(super) async fn is_verified_leader(
    address: SocketAddr,
    timeout: Duration,
) -> Result<bool, String> {
    let url = format!("http://{address}/healthz/leader");
    let outcome = tokio::time::timeout(timeout, http::client(timeout).get(url).send()).await;
    let result = outcome
        .map_err(|_| format!("no response within {timeout:?}"))?
        .map_err(|error| errors::chain(&error.without_url()))?;
    match result.status().as_u16() {
        200 => Ok(true),
        503 => Ok(false),
        other => Err(format!("/healthz/leader returned status {other}")),
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    use super::*;

    /// Runs a health check against a server that responds with `response` and closes the connection. Also returns the
    /// number of requests.
    async fn check_against(response: &'static str) -> (Result<bool, String>, usize) {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
        let address = listener.local_addr().unwrap();
        let (count, mut counted) = tokio::sync::watch::channel(0);
        let server = tokio::spawn(async move {
            while let Ok((mut stream, _)) = listener.accept().await {
                let mut received = Vec::new();
                while !received.ends_with(b"\r\n\r\n") {
                    if stream.read_buf(&mut received).await.unwrap_or(0) == 0 {
                        break;
                    }
                }
                assert!(received.starts_with(b"GET /healthz/leader HTTP/1.1"));
                count.send_modify(|count| *count += 1);
                stream.write_all(response.as_bytes()).await.unwrap();
            }
        });
        let result = is_verified_leader(address, Duration::from_secs(5)).await;
        server.abort();
        let requests = *counted.borrow_and_update();
        (result, requests)
    }

    #[tokio::test]
    async fn health_check_sends_one_request() {
        let ok = "HTTP/1.1 200 OK\r\nContent-Length: 3\r\n\r\nok\n";
        let not = "HTTP/1.1 503 Service Unavailable\r\nContent-Length: 0\r\n\r\n";
        let moved = "HTTP/1.1 307 Moved\r\nLocation: /healthz/leader\r\nContent-Length: 0\r\n\r\n";
        assert_eq!(check_against(ok).await, (Ok(true), 1));
        assert_eq!(check_against(not).await, (Ok(false), 1));
        let (result, requests) = check_against(moved).await;
        assert!(result.unwrap_err().contains("returned status 307"));
        assert_eq!(requests, 1);
        // The server reads the request and closes the connection without responding.
        let (result, requests) = check_against("").await;
        assert!(result.is_err());
        assert_eq!(requests, 1);
    }
}
