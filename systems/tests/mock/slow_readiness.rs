//! A node is ready even if it responds slowly to the `[ready]` query.

use std::time::Duration;

use keyquake_cluster::NetworkKind;
use keyquake_systems::{Programs, SystemOptions, system_of};
use tokio::time::Instant;

const STORE: &str = r#"
format = 1
name = "slow"
about = "A store with a slow readiness query"
ports = ["client"]
recovers-within = "5s"
start = { program = "true", command = ["{binary}"] }
[ready]
ask = { command = ["sh", "-c", "sleep 1.1; echo ready"] }
any = [{ "/0" = "ready" }]
[clients]
command = ["sed", "-u", 's/.*"id":\([0-9]*\).*/{"id":\1,"ok":null}/']
can = ["read", "write"]
"#;

#[tokio::test]
async fn a_query_that_exceeds_the_first_timeout_succeeds_later() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("store.toml");
    std::fs::write(&file, STORE).unwrap();
    let system = system_of(file.to_str().unwrap().parse().unwrap(), Programs::NONE);
    let network = NetworkKind::Loopback { why: String::new() };
    let nodes = system.prepare(1, dir.path(), &network, &SystemOptions::default());
    let deadline = Instant::now() + Duration::from_secs(60);
    system.ready(&nodes.unwrap()[0], deadline).await.unwrap();
}
