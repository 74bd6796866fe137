//! `keyquake admin` against a real cluster that rejects its requests.

use keyquake_test_support::{CommandOutput, LoopbackSubnet, Scene, binary};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

/// Reference store nodes on loopback addresses. They are killed when this value is dropped.
struct Nodes {
    processes: Vec<Child>,
    endpoints: Vec<String>,
    _subnet: LoopbackSubnet,
}

impl Nodes {
    fn start(scene: &Scene, count: usize) -> Nodes {
        Self::start_with(scene, count, &[])
    }

    fn start_with(scene: &Scene, count: usize, options: &[&str]) -> Nodes {
        let subnet = LoopbackSubnet::reserve();
        let addresses = |port| -> Vec<String> {
            let address = |node| subnet.address(node, port).to_string();
            (0..count).map(address).collect()
        };
        let (endpoints, redis) = (addresses(20_051), addresses(20_379));
        let member = |(at, address): (usize, &String)| format!("n{}={address}", at + 1);
        let members: Vec<_> = endpoints.iter().enumerate().map(member).collect();
        let start = |at: usize| {
            Command::new(binary())
                .args(["node", "--raftId", &format!("n{}", at + 1)])
                .args(["--address", &endpoints[at], "--redisAddress", &redis[at]])
                .args(["--raftBootstrapMembers", &members.join(",")])
                .arg("--raftDataDir")
                .arg(scene.dir.path().join("data"))
                .args(options)
                .stdout(Stdio::null())
                .stderr(Stdio::null())
                .spawn()
                .expect("keyquake node starts")
        };
        let processes = (0..count).map(start).collect();
        let nodes = Nodes {
            processes,
            endpoints,
            _subnet: subnet,
        };
        nodes.wait_for_leader(scene);
        nodes
    }

    /// Returns an `--endpoint` option for every node.
    fn endpoint_args(&self) -> Vec<&str> {
        let endpoints = self.endpoints.iter();
        endpoints
            .flat_map(|at| ["--endpoint", at.as_str()])
            .collect()
    }

    fn wait_for_leader(&self, scene: &Scene) {
        let deadline = Instant::now() + Duration::from_secs(30);
        loop {
            let output = self.admin(scene, &["status", "--json"]);
            if output.code == 0 {
                let nodes = output.json();
                let nodes = nodes.as_array().expect("a list");
                let leads = |node: &&serde_json::Value| node["raft"]["leads"] == true;
                let knows = |node: &serde_json::Value| node["raft"]["leader_id"] != "";
                if nodes.iter().filter(leads).count() == 1 && nodes.iter().all(knows) {
                    return;
                }
            }
            assert!(Instant::now() < deadline, "no leader: {}", output.stdout);
            std::thread::sleep(Duration::from_millis(50));
        }
    }

    /// Returns the highest commit index that any node reports.
    fn commit_index(&self, scene: &Scene) -> u64 {
        let nodes = self.admin(scene, &["status", "--json"]).json();
        let nodes = nodes.as_array().expect("a list").iter();
        let commits = nodes.filter_map(|node| node["raft"]["commit_index"].as_u64());
        commits.max().expect("a commit index")
    }

    fn admin(&self, scene: &Scene, args: &[&str]) -> CommandOutput {
        scene.run(&[&["admin"], args, &self.endpoint_args()].concat())
    }
}

impl Drop for Nodes {
    fn drop(&mut self) {
        for process in &mut self.processes {
            let _ = process.kill();
            let _ = process.wait();
        }
    }
}

#[test]
fn release_5d_rejects_every_mutation_with_a_named_error() {
    let scene = Scene::new();
    let nodes = Nodes::start(&scene, 3);
    let kek = scene.dir.path().join("kek");
    let kek = kek.to_str().expect("UTF-8");
    assert_eq!(scene.run(&["admin", "kek", "new", kek]).code, 0);
    let changes: [&[&str]; 6] = [
        &["bootstrap", "--kek", kek],
        &["enable-storage-envelope"],
        &["enable-raft-envelope"],
        &["rotate-dek", "--purpose", "storage", "--kek", kek],
        &["rotate-dek", "--purpose", "raft", "--kek", kek],
        &[
            "register-writer",
            "--dek-id",
            "7",
            "--raft-id",
            "n1",
            "--local-epoch",
            "0",
        ],
    ];
    for args in changes {
        let output = nodes.admin(&scene, args);
        assert_eq!(output.code, 1, "{args:?}");
        assert!(
            output.stderr.contains("refused (proposer-not-configured)"),
            "{args:?}"
        );
    }
    // Do not read the commit index any earlier, because it advances when the leader commits the first entry of its
    // term. The errors above show that the leader has already done so.
    let before = nodes.commit_index(&scene);
    for args in changes {
        let output = nodes.admin(&scene, &[args, &["--json"]].concat());
        assert_eq!(output.code, 1, "{args:?}");
        assert_eq!(output.json()["refusal"], "proposer-not-configured");
        assert_eq!(output.json()["sent"], true);
    }
    let resync = nodes.admin(&scene, &["resync", "--raft-id", "n1"]);
    assert_eq!(resync.code, 1);
    assert!(resync.stderr.contains("sidecar-path-not-configured"));
    assert_eq!(nodes.commit_index(&scene), before, "nothing was proposed");

    let status = nodes.admin(&scene, &["status"]).stdout;
    assert_eq!(
        status.matches("raft        leader, term").count(),
        1,
        "{status}"
    );
    assert_eq!(
        status.matches("not capable, sidecar absent").count(),
        3,
        "{status}"
    );
}

#[test]
fn rotation_before_bootstrap_is_rejected() {
    let scene = Scene::new();
    let path = |name: &str| scene.dir.path().join(name).display().to_string();
    let (kek, sidecar) = (path("kek"), path("sidecar.json"));
    assert_eq!(scene.run(&["admin", "kek", "new", &kek]).code, 0);
    let options = ["--kekFile", &kek, "--encryptionSidecarPath", &sidecar];
    let options = [&["--encryption-enabled"], &options[..]].concat();
    let nodes = Nodes::start_with(&scene, 1, &options);
    let args = ["rotate-dek", "--purpose", "raft", "--kek", &kek, "--json"];
    let output = nodes.admin(&scene, &args);
    assert_eq!(output.code, 1);
    assert_eq!(output.json()["refusal"], "not-bootstrapped");
    assert_eq!(output.json()["sent"], false);
}

#[test]
fn follower_names_the_leader_and_unreachable_cluster_fails() {
    let scene = Scene::new();
    let mut nodes = Nodes::start(&scene, 3);
    let status = nodes.admin(&scene, &["status", "--json"]).json();
    let views = status.as_array().expect("a list");
    let follower = views.iter().find(|node| node["raft"]["leads"] == false);
    let follower = follower.expect("a follower");
    let endpoint = follower["endpoint"].as_str().expect("an address");
    let args = ["admin", "enable-raft-envelope", "--endpoint", endpoint];
    let output = scene.run(&args);
    assert_eq!(output.code, 1);
    let leader = follower["raft"]["leader_id"].as_str().expect("an id");
    for fragment in [
        "refused (not-leader)",
        &format!("the leader is {leader} at"),
    ] {
        assert!(output.stderr.contains(fragment), "{fragment}");
    }
    for process in &mut nodes.processes {
        process.kill().expect("a kill");
        process.wait().expect("the node exits");
    }
    let after_exit = scene.run(&args);
    assert_eq!(after_exit.code, 4);
    assert!(after_exit.stderr.contains("failed (nothing was changed)"));
    assert_eq!(nodes.admin(&scene, &["status"]).code, 4);
}
