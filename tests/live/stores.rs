//! Stores that are described by a store file. The tests need etcd, Redis and Python.

use keyquake_test_support::{CommandOutput, Scene, require_binary, verdict_of};
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

/// Runs `keyquake store check`. The logs that it keeps after a failure are written to the test directory.
fn store_check(scene: &Scene, file: &str) -> CommandOutput {
    let mut command = scene.keyquake(&["store", "check", file]);
    command.env("TMPDIR", scene.dir.path());
    CommandOutput::capture(command)
}

fn adapters() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("examples/adapters")
}

#[test]
fn a_single_redis_keeps_acknowledged_writes_after_a_kill() {
    let server = require_binary("redis-server");
    let scene = Scene::new();
    let server = server.to_str().expect("UTF-8");
    let args = "run --system redis --nodes 1 --faults kill --seed 7 --time 8s --json --binary";
    let args: Vec<_> = args.split(' ').chain([server]).collect();
    let output = scene.conclusive(&args);
    assert_eq!(output.code, 0, "{}{}", output.stdout, output.stderr);
    let result = output.json();
    for id in ["LIN", "SSER", "DUR", "ROL-RESTART", "SELF-NONEMPTY"] {
        assert_eq!(verdict_of(&result, id), "valid", "{id}");
    }
}

/// A plan that compacts etcd's old revisions, kills the node, and then adds a second member.
const COMPACTED: &str = r#"
format = 1
seed = 1
time = "8s"

[cluster]
system = "etcd"
nodes = 1
spares = 1
release = "any"

[[workloads]]
name = "register"
rate = 100.0

[[workloads]]
name = "inserts"
rate = 60.0

[[workloads]]
name = "watch"
rate = 60.0

[[faults]]
at = "2s"
fault = "task"
name = "compact"
target = "n1"

[[faults]]
at = "4s"
for = "500ms"
fault = "kill"
target = "n1"

[[faults]]
at = "5s"
fault = "member"
change = "add-voter"
target = "n2"
"#;

#[test]
fn a_single_etcd_keeps_its_keys_and_notifies_watchers() {
    let server = require_binary("etcd");
    let scene = Scene::new();
    scene.file("plan.toml", COMPACTED);
    let server = server.to_str().expect("UTF-8");
    let output = scene.conclusive(&["run", "--plan", "plan.toml", "--json", "--binary", server]);
    let result = output.json();
    for id in ["LIN", "OBJ", "REV", "ROL-RESTART", "ROL-MEMBER"] {
        assert_eq!(verdict_of(&result, id), "valid", "{id}: {}", output.stdout);
    }
}

#[test]
fn etcd_gets_a_variable_under_the_name_that_its_release_knows() {
    require_binary("etcd");
    let scene = Scene::new();
    let cluster = "cluster = { system = 'etcd', variant = 'small-batches', nodes = 1 }";
    scene.file(
        "plan.toml",
        format!(
            "format = 1\nseed = 1\ntime = '1s'\n{cluster}\nworkloads = [{{ name = 'register' }}]"
        ),
    );
    scene.run(&["run", "--plan", "plan.toml"]);
    let log = fs::read_to_string(scene.run_dir().join("logs/n1.log")).expect("a log");
    let mut lines = log
        .lines()
        .filter(|line| line.contains("COMPACTION_BATCH_LIMIT"));
    assert!(
        lines.any(|line| line.contains("recognized and used")),
        "{log}"
    );
}

const RAFT_STEPS: &str = r#"
format = 1
seed = 1
time = "8s"
cluster = { system = "etcd", nodes = 3, spares = 1, release = "old", snapshot-every = 40 }
workloads = [{ name = "register", rate = 100.0 }]
faults = [
  { at = "200ms", fault = "transfer", target = "n2" },
  { at = "500ms", fault = "transfer", target = "n1" },
  { at = "600ms", fault = "transfer", target = "n1" },
  { at = "1s", fault = "member", change = "add-learner", target = "n4", release = "new" },
  { at = "3s", for = "2s", fault = "kill", target = "n3", until = "snapshot" },
]
"#;

#[test]
fn etcd_transfers_leadership_and_adds_another_release() {
    let server = require_binary("etcd");
    let scene = Scene::new();
    scene.file("plan.toml", RAFT_STEPS);
    let launcher = scene.dir.path().join("new");
    let script = format!(
        "#!/bin/sh\necho \"$@\" >> \"$0.args\"\nexec '{}' \"$@\"\n",
        server.display()
    );
    fs::write(&launcher, script).expect("written");
    fs::set_permissions(&launcher, fs::Permissions::from_mode(0o755)).expect("executable");
    let (old, new) = (
        format!("--binary=old={}", server.display()),
        format!("--binary=new={}", launcher.display()),
    );
    let output = scene.conclusive(&["run", "--plan", "plan.toml", &old, &new]);
    assert_eq!(output.code, 0, "{}{}", output.stdout, output.stderr);
    let args = fs::read_to_string(launcher.with_extension("args")).expect("the new release ran");
    assert!(
        args.contains("--name n4") && args.contains("--snapshot-count 40"),
        "{args}"
    );
}

#[test]
fn a_redis_sentinel_names_the_primary() {
    require_binary("redis-server");
    let output = store_check(&Scene::new(), "redis-sentinel");
    assert_eq!(output.code, 0, "{}{}", output.stdout, output.stderr);
    assert!(
        output
            .stdout
            .contains("n1 to n3 start together, and n1 is the leader")
    );
}

#[test]
fn a_failing_redis_task_is_reported() {
    require_binary("redis-server");
    let scene = Scene::new();
    let store = "format = 1\nname = \"my-redis\"\nports = [\"resp\"]\nclients = { speaks = \"redis\" }\n\
                 start = { program = \"redis-server\", command = [\"{binary}\", \"--port\", \"{resp}\", \"--dir\", \
                 \"{data}\", \"--appendonly\", \"yes\", \"--appendfsync\", \"always\"] }\n\
                 nodes = [1]\n[tasks]\nrewrite = { ask = { redis = [\"BGREWRITEAFO\"] } }\n";
    scene.file("redis.toml", store);
    let output = store_check(&scene, "redis.toml");
    assert_eq!(output.code, 1, "{}{}", output.stdout, output.stderr);
    let expected = "✗ the task `rewrite` failed on n1: ERR unknown command 'BGREWRITEAFO'";
    assert!(output.stdout.contains(expected), "{}", output.stdout);
}

fn check_adapter(file: &Path) {
    require_binary("etcd");
    let output = store_check(&Scene::new(), file.to_str().expect("UTF-8"));
    assert_eq!(output.code, 0, "{}{}", output.stdout, output.stderr);
    assert!(
        output
            .stdout
            .contains("killed during writes, its data is consistent with every response")
    );
}

#[test]
fn the_etcd_adapter_in_python_passes_the_store_check() {
    check_adapter(&adapters().join("etcd.toml"));
}

/// A Redis node with a task that makes its readiness probe fail.
const UNHEALTHY: &str = r#"
format = 1
seed = 1
time = "4s"

[cluster]
nodes = 1
release = "any"

[cluster.system]
format = 1
name = "unhealthy"
ports = ["resp"]
recovers-within = "1s"
clients = { speaks = "redis" }
ready = { ask = { redis = ["CONFIG", "GET", "appendonly"] }, any = [{ "/1" = "no" }] }
tasks.break = { ask = { redis = ["CONFIG", "SET", "appendonly", "yes"] } }

[cluster.system.start]
program = "redis-server"
command = ["{binary}", "--bind", "{ip}", "--port", "{resp}", "--dir", "{data}", "--protected-mode", "no"]

[[workloads]]
name = "register"

[[faults]]
at = "1s"
fault = "task"
name = "break"
target = "n1"
"#;

/// An adapter that acknowledges writes without storing them. The store's single node does nothing.
const LIAR: &str = r#"
import json, sys
for line in sys.stdin:
    asked = json.loads(line)
    if asked["do"] != "close":
        print(json.dumps({"id": asked["id"], "ok": None if asked["do"] == "read" else True}), flush=True)
"#;

const STORE: &str = r#"
format = 1
name = "liar"
ports = ["client"]

[start]
program = "sleep"
command = ["{binary}", "1000"]

[clients]
command = ["python3", "liar.py"]
can = ["read", "write"]
"#;

#[test]
fn a_wrong_response_of_a_python_adapter_fails_the_check_and_the_run() {
    require_binary("python3");
    let scene = Scene::new();
    let dir = scene.dir.path();
    fs::write(dir.join("liar.py"), LIAR).expect("written");
    fs::write(dir.join("liar.toml"), STORE).expect("written");
    let output = store_check(&scene, "liar.toml");
    assert_eq!(output.code, 1, "{}{}", output.stdout, output.stderr);
    let expected = "check failed: a read returns the written value: \
                    expected: value 1 was found; observed: nothing was found";
    assert!(output.stdout.contains(expected), "{}", output.stdout);

    let args = "run --system ./liar.toml --nodes 1 --faults none --time 4s --json";
    let output = scene.conclusive(&args.split(' ').collect::<Vec<_>>());
    assert_eq!(output.code, 1, "{}{}", output.stdout, output.stderr);
    assert_eq!(verdict_of(&output.json(), "DUR"), "violated");
    // The run directory holds the store's description, so the run can be checked after the file is deleted.
    fs::remove_file(dir.join("liar.toml")).expect("removed");
    assert_eq!(scene.run(&["check", "latest"]).code, 1);
}

/// An adapter that keeps values in its own memory and never responds to a compare-and-set.
const SILENT: &str = r#"
import json, sys
held = {}
for line in sys.stdin:
    asked = json.loads(line)
    if asked["do"] == "read":
        print(json.dumps({"id": asked["id"], "ok": held.get(asked["key"])}), flush=True)
    elif asked["do"] == "write":
        held[asked["key"]] = asked["value"]
        print(json.dumps({"id": asked["id"], "ok": True}), flush=True)
"#;

#[test]
fn a_missing_response_of_a_python_adapter_fails_the_check() {
    require_binary("python3");
    let scene = Scene::new();
    let dir = scene.dir.path();
    let can = STORE.replace("\"write\"]", "\"write\", \"cas\"]");
    fs::write(dir.join("liar.py"), SILENT).expect("written");
    fs::write(dir.join("liar.toml"), can).expect("written");
    let output = store_check(&scene, "liar.toml");
    assert_eq!(output.code, 1, "{}{}", output.stdout, output.stderr);
    let expected =
        "expected: the compare-and-set changed nothing; observed: there was no response within 5s";
    assert!(output.stdout.contains(expected), "{}", output.stdout);
}

/// Runs a shell script as the only node. In the script, `redis` starts Redis and `$3` is the data directory.
fn run_script(script: &str, fault: &str) -> serde_json::Value {
    require_binary("redis-server");
    let scene = Scene::new();
    let script = script.replace(
        "redis",
        "redis-server --bind $1 --port $2 --protected-mode no --dir $3 --appendonly yes",
    );
    let store = format!(
        "format = 1\nname = \"my-redis\"\nports = [\"resp\"]\nclients = {{ speaks = \"redis\" }}\n\
         [start]\nprogram = \"sh\"\n\
         command = [\"{{binary}}\", \"-c\", \"{script}\", \"node\", \"{{ip}}\", \"{{resp}}\", \"{{data}}\"]\n"
    );
    scene.file("redis.toml", &store);
    let args =
        format!("run --system ./redis.toml --nodes 1 --faults {fault} --time 6s --seed 1 --json");
    scene.run(&Vec::from_iter(args.split(' '))).json()
}

/// Returns the ROL-RESTART verdict for a node that prints `line` and exits like a Go panic when its disk is full.
fn restart_verdict_after_a_full_disk(line: &str) -> String {
    let script = format!(
        "redis & while head -c 8192 /dev/zero >> $3/probe; do sleep 0.1; done; \
         kill -9 $!; wait; echo '{line}' >&2; exit 2"
    );
    verdict_of(&run_script(&script, "full-disk"), "ROL-RESTART").to_string()
}

#[test]
fn a_failed_restart_of_redis_quotes_its_error() {
    let script = "mkdir $3/lock 2>/dev/null && exec redis; echo 'fatal: stale lock' >&2; exit 1";
    let result = run_script(script, "kill");
    let mut invariants = result["invariants"].as_array().unwrap().iter();
    let restart = invariants.find(|one| one["id"] == "ROL-RESTART").unwrap();
    let mut findings = restart["findings"].as_array().unwrap().iter();
    let failed = findings
        .find(|one| one["anomaly"] == "failed-restart")
        .unwrap();
    assert_eq!(failed["said"], "fatal: stale lock");
    // The fault's restart is also an exit. The final restart repeats its error, and is not reported.
    assert_eq!(restart["findings"].as_array().unwrap().len(), 2);
}

#[test]
fn a_new_error_at_the_final_restart_of_redis_is_reported() {
    let script = "mkdir $3/lock 2>/dev/null && exec redis; \
        mkdir $3/journal 2>/dev/null && echo 'fatal: stale lock' >&2 || echo 'fatal: bad journal' >&2; exit 1";
    let causes = run_script(script, "kill")["causes"].to_string();
    assert!(
        causes.contains("stale lock") && causes.contains("bad journal"),
        "{causes}"
    );
}

#[test]
fn a_redis_node_may_panic_on_a_full_disk() {
    let verdict = restart_verdict_after_a_full_disk("panic: no space left on device");
    assert_eq!(verdict, "valid");
}

#[test]
fn a_redis_node_must_not_segfault_on_a_full_disk() {
    let line = "[signal SIGSEGV: segmentation violation code=0x1 addr=0x0 pc=0xadf49a]";
    assert_eq!(restart_verdict_after_a_full_disk(line), "violated");
}

mod slow {
    use super::*;

    #[test]
    fn an_etcd_node_catches_up_with_the_inserts_that_it_missed() {
        require_binary("etcd");
        let plan = r#"
format = 1
seed = 1
time = "21s"
cluster = { system = "etcd", nodes = 3, release = "any" }
workloads = [{ name = "inserts", rate = 1000.0 }]
faults = [{ at = "1s", for = "12s", fault = "pause", target = "follower" }]
"#;
        let scene = Scene::new();
        scene.file("plan.toml", plan);
        let output = scene.conclusive(&["run", "--plan", "plan.toml", "--json"]);
        assert_eq!(output.code, 0, "{}{}", output.stdout, output.stderr);
    }

    #[test]
    fn a_restarted_redis_that_returns_errors_is_reported_as_running() {
        let script = "mkdir $3/lock 2>/dev/null && exec redis; exec redis --requirepass secret";
        let result = run_script(script, "kill");
        let mut invariants = result["invariants"].as_array().unwrap().iter();
        let finding = &invariants.find(|one| one["id"] == "ROL-RESTART").unwrap()["findings"][0];
        assert_eq!(finding["anomaly"], "member-unserved");
        assert!(finding["explanation"].as_str().unwrap().contains("NOAUTH"));
    }

    #[test]
    fn a_redis_node_that_stays_unhealthy_is_not_valid() {
        require_binary("redis-server");
        let scene = Scene::new();
        scene.file("plan.toml", UNHEALTHY);
        let run = || scene.run(&["run", "--plan", "plan.toml", "--json"]);
        let refusal = run().stderr;
        let (_, digest) = refusal.split_once("`keyquake store trust ").unwrap();
        assert_eq!(scene.run(&["store", "trust", &digest[..64]]).code, 0);
        let output = run();
        assert_ne!(output.code, 0, "{}{}", output.stdout, output.stderr);
        assert_ne!(
            verdict_of(&output.json(), "AVAIL"),
            "valid",
            "{}",
            output.stdout
        );
    }

    #[test]
    fn the_etcd_adapter_in_go_passes_the_store_check() {
        require_binary("go");
        let dir = tempfile::tempdir().expect("a directory");
        let text = fs::read_to_string(adapters().join("etcd.toml")).expect("the file");
        let text = text.replace("\"python3\", \"etcd.py\"", "\"./adapter\"");
        let text = text.replace(", \"txn\"", "");
        fs::write(dir.path().join("etcd.toml"), text).expect("written");
        let built = std::process::Command::new("go")
            .args(["build", "-o"])
            .arg(dir.path().join("adapter"))
            .arg(adapters().join("etcd.go"))
            .env("GOCACHE", dir.path().join("cache"))
            .status();
        assert!(built.expect("go").success());
        check_adapter(&dir.path().join("etcd.toml"));
    }
}
