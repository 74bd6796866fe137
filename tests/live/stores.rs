//! Stores that a store file describes. The tests need etcd, Redis and Python.

use keyquake_test_support::{CommandOutput, Scene, require_program, verdict_of};
use std::fs;
use std::path::{Path, PathBuf};

/// Tries a store's file. The logs that stay after a mistake lie in the scene.
fn store_check(scene: &Scene, file: &str) -> CommandOutput {
    let mut command = scene.keyquake(&["store", "check", file]);
    command.env("TMPDIR", scene.dir.path());
    CommandOutput::heard(command)
}

fn adapters() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("examples/adapters")
}

#[test]
fn a_single_redis_keeps_what_it_acknowledged_over_a_kill() {
    let server = require_program("redis-server");
    let scene = Scene::new();
    let server = server.to_str().expect("UTF-8");
    let words = "run --system redis --nodes 1 --faults kill --seed 7 --time 8s --json --binary";
    let words: Vec<_> = words.split(' ').chain([server]).collect();
    let said = scene.conclusive(&words);
    assert_eq!(said.code, 0, "{}{}", said.stdout, said.stderr);
    let judgement = said.json();
    for id in ["LIN", "SSER", "DUR", "ROL-RESTART", "SELF-NONEMPTY"] {
        assert_eq!(verdict_of(&judgement, id), "valid", "{id}");
    }
}

/// The old values of its keys are removed, then it is killed, and a second member joins.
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
fn a_single_etcd_keeps_its_keys_and_tells_watchers_of_each_change() {
    let server = require_program("etcd");
    let scene = Scene::new();
    scene.file("plan.toml", COMPACTED);
    let server = server.to_str().expect("UTF-8");
    let said = scene.conclusive(&["run", "--plan", "plan.toml", "--json", "--binary", server]);
    let judgement = said.json();
    for id in ["LIN", "OBJ", "ROL-RESTART", "ROL-MEMBER"] {
        assert_eq!(verdict_of(&judgement, id), "valid", "{id}: {}", said.stdout);
    }
}

#[test]
fn a_redis_sentinel_names_the_primary() {
    require_program("redis-server");
    let said = store_check(&Scene::new(), "redis-sentinel");
    assert_eq!(said.code, 0, "{}{}", said.stdout, said.stderr);
    assert!(
        said.stdout
            .contains("n1 to n3 start together, and n1 leads")
    );
}

#[test]
fn a_redis_task_that_fails_is_named() {
    require_program("redis-server");
    let scene = Scene::new();
    let store = "format = 1\nname = \"my-redis\"\nports = [\"resp\"]\nclients = { speaks = \"redis\" }\n\
                 start = { program = \"redis-server\", command = [\"{binary}\", \"--port\", \"{resp}\", \"--dir\", \
                 \"{data}\", \"--appendonly\", \"yes\", \"--appendfsync\", \"always\"] }\n\
                 [tasks]\nrewrite = { ask = { redis = [\"BGREWRITEAFO\"] } }\n";
    scene.file("redis.toml", store);
    let said = store_check(&scene, "redis.toml");
    assert_eq!(said.code, 1, "{}{}", said.stdout, said.stderr);
    let expected = "✗ the task `rewrite` failed on n1: ERR unknown command 'BGREWRITEAFO'";
    assert!(said.stdout.contains(expected), "{}", said.stdout);
}

fn check_adapter(file: &Path) {
    require_program("etcd");
    let said = store_check(&Scene::new(), file.to_str().expect("UTF-8"));
    assert_eq!(said.code, 0, "{}{}", said.stdout, said.stderr);
    assert!(
        said.stdout
            .contains("a kill during writes keeps the promise of each answer")
    );
}

#[test]
fn the_etcd_adapter_in_python_passes_the_store_check() {
    check_adapter(&adapters().join("etcd.toml"));
}

/// Redis, which can be told to say that it is not ready.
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

/// An adapter that lies about its writes, for a store of one node that does nothing.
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
    require_program("python3");
    let scene = Scene::new();
    let folder = scene.dir.path();
    fs::write(folder.join("liar.py"), LIAR).expect("written");
    fs::write(folder.join("liar.toml"), STORE).expect("written");
    let said = store_check(&scene, "liar.toml");
    assert_eq!(said.code, 1, "{}{}", said.stdout, said.stderr);
    let expected = "this is not so: a read finds the written value: expected value 1 was found, but nothing was found";
    assert!(said.stdout.contains(expected), "{}", said.stdout);

    let words = "run --system ./liar.toml --nodes 1 --faults none --time 4s --json";
    let said = scene.conclusive(&words.split(' ').collect::<Vec<_>>());
    assert_eq!(said.code, 1, "{}{}", said.stdout, said.stderr);
    assert_eq!(verdict_of(&said.json(), "DUR"), "violated");
    // The run knows its store, also when the file is gone.
    fs::remove_file(folder.join("liar.toml")).expect("removed");
    assert_eq!(scene.say(&["check", "latest"]).code, 1);
}

/// An adapter that keeps its values itself, and does not answer a compare-and-set.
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
    require_program("python3");
    let scene = Scene::new();
    let folder = scene.dir.path();
    let can = STORE.replace("\"write\"]", "\"write\", \"cas\"]");
    fs::write(folder.join("liar.py"), SILENT).expect("written");
    fs::write(folder.join("liar.toml"), can).expect("written");
    let said = store_check(&scene, "liar.toml");
    assert_eq!(said.code, 1, "{}{}", said.stdout, said.stderr);
    let expected = "expected it was not set, but there was no answer within 5s";
    assert!(said.stdout.contains(expected), "{}", said.stdout);
}

mod slow {
    use super::*;

    #[test]
    fn a_redis_node_that_stays_unhealthy_is_no_valid_end() {
        require_program("redis-server");
        let scene = Scene::new();
        scene.file("plan.toml", UNHEALTHY);
        let said = scene.say(&["run", "--plan", "plan.toml", "--json"]);
        assert_ne!(said.code, 0, "{}{}", said.stdout, said.stderr);
        assert_ne!(
            verdict_of(&said.json(), "AVAIL"),
            "valid",
            "{}",
            said.stdout
        );
    }

    #[test]
    fn the_etcd_adapter_in_go_passes_the_store_check() {
        require_program("go");
        let folder = tempfile::tempdir().expect("a folder");
        let text = fs::read_to_string(adapters().join("etcd.toml")).expect("the file");
        let text = text.replace("\"python3\", \"etcd.py\"", "\"./adapter\"");
        let text = text.replace(", \"txn\"", "");
        fs::write(folder.path().join("etcd.toml"), text).expect("written");
        let built = std::process::Command::new("go")
            .args(["build", "-o"])
            .arg(folder.path().join("adapter"))
            .arg(adapters().join("etcd.go"))
            .env("GOCACHE", folder.path().join("cache"))
            .status();
        assert!(built.expect("go").success());
        check_adapter(&folder.path().join("etcd.toml"));
    }
}
