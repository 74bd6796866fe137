//! The key lifecycle with real KMS servers. Needs `vault` and `moto_server`.

use std::io::{BufRead, BufReader, ErrorKind};
use std::net::{Ipv4Addr, TcpListener};
use std::process::Stdio;
use std::time::{Duration, Instant};

use keyquake_test_support::{INCONCLUSIVE, Scene, leftovers, require_binary, signal, verdict_of};
use serde_json::Value;

const DISK_INVARIANTS: [&str; 6] = [
    "RET-GONE", "RET-READ", "RET-ID", "RWR-NEW", "RWR-SAME", "RWT-SAME",
];

/// Returns the process IDs of the KMS servers that this test started. `leftovers` misses them, because their command
/// lines do not contain the test's directory.
fn servers(scene: &Scene) -> Vec<u32> {
    let results = scene.dir.path().join("runs");
    let results = format!("KEYQUAKE_RESULTS={}", results.display());
    let is_server = |pid: &u32| {
        let environment = std::fs::read(format!("/proc/{pid}/environ")).unwrap_or_default();
        let has = |entry: &str| {
            let mut entries = environment.split(|byte| *byte == 0);
            entries.any(|other| other == entry.as_bytes())
        };
        has(&results) && has("KEYQUAKE_NODE=kms")
    };
    let entries = std::fs::read_dir("/proc").expect("/proc").flatten();
    let pids = entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok());
    pids.filter(is_server).collect()
}

fn assert_disks_are_valid(result: &Value) {
    for id in DISK_INVARIANTS {
        assert_eq!(verdict_of(result, id), "valid", "{id}");
    }
}

/// Runs the `key-lifecycle` scenario with environment variables that point to a decoy KMS endpoint, which must not be
/// contacted. Then checks the stored run after the real KMS server has stopped.
fn assert_valid_lifecycle(kms: &str, options: &[&str]) {
    let scene = Scene::new();
    let decoy = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("a free port");
    let url = format!("http://{}", decoy.local_addr().expect("an address"));
    let output = scene.conclusive_with(|| {
        let mut command = scene.keyquake(&["run", "--scenario", "key-lifecycle", "--kms", kms]);
        command.args(options);
        for name in ["VAULT_ADDR", "AWS_ENDPOINT_URL", "AWS_ENDPOINT_URL_KMS"] {
            command.env(name, &url);
        }
        command
    });
    assert_eq!(output.code, 0);
    let verdict = std::fs::read(scene.run_dir().join("verdict.json")).expect("verdict.json");
    assert_disks_are_valid(&serde_json::from_slice(&verdict).expect("JSON"));
    assert_eq!(servers(&scene), [] as [u32; 0]);
    assert_eq!(leftovers(scene.dir.path()), [] as [String; 0]);

    // If anything had connected to the decoy, the connection would still be in the listener's backlog.
    decoy.set_nonblocking(true).expect("a non-blocking socket");
    let error = decoy.accept().expect_err("an ambient endpoint was used");
    assert_eq!(error.kind(), ErrorKind::WouldBlock);

    let checked = scene.run(&["check", "latest", "--json"]);
    assert_eq!(checked.code, 0);
    assert_disks_are_valid(&checked.json());

    std::fs::remove_file(scene.run_dir().join("kms-keys.jsonl")).expect("the KMS record");
    let checked = scene.run(&["check", "latest", "--json"]);
    assert_eq!(checked.code, INCONCLUSIVE);
    assert_eq!(verdict_of(&checked.json(), "RET-READ"), "inconclusive");
}

fn assert_server_exits_with_keyquake(kms: &str) {
    let scene = Scene::new();
    let mut command = scene.keyquake(&["run", "--kms", kms, "--encryption", "raft"]);
    command.args(["--faults", "none", "--time", "60s"]);
    let command = command.stdout(Stdio::null()).stderr(Stdio::piped());
    let mut child = command.spawn().expect("keyquake starts");
    let lines = BufReader::new(child.stderr.as_mut().expect("its stderr is a pipe")).lines();
    let has_progress = lines
        .map_while(Result::ok)
        .inspect(|line| println!("{line}"))
        .any(|line| line.contains("op/s"));
    let before = servers(&scene);
    signal(&child, "-KILL");
    child.wait().expect("keyquake exits");
    assert!(has_progress, "the run shows progress");
    assert!(!before.is_empty(), "the server was running");

    // The kernel kills the server shortly after its parent dies.
    let deadline = Instant::now() + Duration::from_secs(10);
    while !servers(&scene).is_empty() && Instant::now() < deadline {
        std::thread::sleep(Duration::from_millis(50));
    }
    assert_eq!(servers(&scene), [] as [u32; 0]);
    assert_eq!(scene.run(&["heal"]).code, 0);
}

/// Options that run the nodes on loopback. In their own network namespaces, they could not reach the decoy endpoint, so
/// the test would prove nothing.
const ON_LOOPBACK: [&str; 2] = ["--network", "loopback"];

#[test]
fn the_scenario_is_valid_with_vault() {
    require_binary("vault");
    assert_valid_lifecycle("vault", &ON_LOOPBACK);
}

#[test]
fn vault_exits_when_keyquake_is_killed() {
    require_binary("vault");
    assert_server_exits_with_keyquake("vault");
}

#[test]
fn moto_exits_when_keyquake_is_killed() {
    require_binary("moto_server");
    assert_server_exits_with_keyquake("aws");
}

mod slow {
    use super::*;

    #[test]
    fn the_scenario_is_valid_with_moto() {
        require_binary("moto_server");
        assert_valid_lifecycle("aws", &ON_LOOPBACK);
    }

    #[test]
    fn refused_start_during_an_outage_is_valid_with_vault() {
        require_binary("vault");
        let scene = Scene::new();
        let plan = r#"
            format = 1
            seed = 1
            time = "7s"
            cluster = { system = "reference", nodes = 3, release = "9", encryption = "raft", kms = "vault" }
            workloads = [{ name = "register" }]
            faults = [
              { at = "1s", for = "3s", fault = "kms-denied", target = "all" },
              { at = "1500ms", fault = "roll", target = "n3", kek = "missing" },
              { at = "5s", fault = "roll", target = "n3", kek = "own" },
            ]"#;
        let plan = scene.file("plan.toml", plan);
        let output = scene.conclusive_with(|| scene.keyquake(&["run", "--plan", &plan]));
        assert_eq!(output.code, 0, "{}", output.stdout);
    }

    #[test]
    fn the_scenario_is_valid_with_vault_in_containers() {
        require_binary("vault");
        assert_valid_lifecycle("vault", &["--runtime", "docker"]);
    }
}
