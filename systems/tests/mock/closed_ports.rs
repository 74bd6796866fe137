//! Readiness checks distinguish a closed port from a server that responds with an error.

use std::net::SocketAddr;

use keyquake_cluster::{NetworkKind, NodeSpec};
use keyquake_systems::{Programs, SystemError, SystemOptions, system_of};
use keyquake_workloads::ClientErrorKind::Timeout;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpSocket};
use tokio::time::Instant;

/// A store whose adapter fails every operation with "Connection refused".
const ADAPTER_STORE: &str = r#"
format = 1
name = "adapted"
about = "A store with an adapter"
ports = ["client"]
recovers-within = "5s"
start = { program = "true", command = ["{binary}"] }
[clients]
command = ["sed", "-u", 's/.*"id":\([0-9]*\).*/{"id":\1,"fail":"Connection refused"}/']
can = ["read", "write"]
"#;

#[derive(Clone, Copy)]
enum Ports {
    /// The ports are bound but not listening, so that no other process can take them.
    Closed,
    /// Served by [`reject_requests`].
    Open,
}

/// Returns the readiness error of a single mock node. `store` is a name, or `adapted` for [`ADAPTER_STORE`].
async fn readiness_error(store: &str, ports: Ports) -> SystemError {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("store.toml");
    std::fs::write(&file, ADAPTER_STORE).unwrap();
    let name = match store {
        "adapted" => file.to_str().unwrap(),
        name => name,
    };
    // Pretend that the nodes run from container images, so that no store binary has to be installed.
    let binaries = Programs {
        images: true,
        ..Programs::NONE
    };
    let system = system_of(name.parse().unwrap(), binaries);
    let network = NetworkKind::Loopback { why: String::new() };
    // Another process can take a port between `prepare` and `bind`.
    let (node, mut sockets) = loop {
        let nodes = system.prepare(1, dir.path(), &network, &SystemOptions::default());
        let node = nodes.unwrap().remove(0);
        if let Some(sockets) = bind_ports(&node) {
            break (node, sockets);
        }
    };
    if let Ports::Open = ports {
        for (service, socket) in sockets.drain(..) {
            tokio::spawn(reject_requests(service, socket.listen(8).unwrap()));
        }
    }
    loop {
        match system.ready(&node, Instant::now()).await.unwrap_err() {
            // On a busy host, a readiness check can exceed its short timeout.
            SystemError::NotReady { last, .. } if last.kind == Timeout => {}
            error => return error,
        }
    }
}

fn bind_ports(node: &NodeSpec) -> Option<Vec<(String, TcpSocket)>> {
    let bind = |(service, port): (&String, &u16)| {
        let socket = TcpSocket::new_v4().unwrap();
        socket
            .bind(SocketAddr::new(node.addresses.ip, *port))
            .ok()?;
        Some((service.clone(), socket))
    };
    node.addresses.ports.iter().map(bind).collect()
}

/// Passes NATS's health check and handshake, and rejects all other requests with an error that contains "refused".
async fn reject_requests(service: String, listener: TcpListener) -> std::io::Result<()> {
    loop {
        let (reader, mut writer) = listener.accept().await?.0.into_split();
        if service == "client" {
            let _ = writer.write_all(b"INFO {\"max_payload\":1000}\r\n").await;
        }
        let mut lines = BufReader::new(reader).lines();
        while let Ok(Some(line)) = lines.next_line().await {
            let response = match (service.as_str(), &line.split(' ').collect::<Vec<_>>()[..]) {
                ("http", [""]) => {
                    "HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: 15\r\n\r\n{\"status\":\"ok\"}".to_owned()
                }
                ("client", ["PING"]) => "PONG\r\n".to_owned(),
                ("client", ["PUB", _, inbox, _]) => {
                    let error = r#"{"error":{"err_code":10008,"description":"peer connection refused"}}"#;
                    format!("MSG {inbox} 1 {}\r\n{error}\r\n", error.len())
                }
                ("resp", ["ROLE"]) => "-ERR upstream: Connection refused\r\n".to_owned(),
                _ => continue,
            };
            let _ = writer.write_all(response.as_bytes()).await;
        }
    }
}

#[tokio::test]
async fn server_error_containing_refused_is_not_closed_port() {
    for store in ["nats", "redis", "adapted"] {
        let error = readiness_error(store, Ports::Open).await;
        assert!(error.to_string().contains("refused"), "{store}: {error}");
        assert!(!error.is_port_closed(), "{store}: {error}");
    }
}

#[tokio::test]
async fn detects_closed_port_over_every_protocol() {
    for store in ["reference", "etcd", "nats", "redis", "adapted"] {
        let error = readiness_error(store, Ports::Closed).await;
        assert!(error.is_port_closed(), "{store}: {error}");
    }
}
