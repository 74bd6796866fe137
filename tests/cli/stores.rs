//! Stores that a file describes. Without their programs in `PATH` these tests are left out, and say so.

use std::fs;
use std::path::{Path, PathBuf};

use keyquake_test_support::{CommandOutput, Scene, verdict_of};

/// The program on the `PATH`; says that the test is left out if there is none.
pub fn program(name: &str, package: &str) -> Option<PathBuf> {
    let path = std::env::var_os("PATH")?;
    let mut places = std::env::split_paths(&path).map(|folder| folder.join(name));
    let found = places.find(|place| place.is_file());
    if found.is_none() {
        println!("left out: no {name} here (on Debian: apt-get install {package})");
    }
    found
}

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
    let Some(server) = program("redis-server", "redis-server") else {
        return;
    };
    let scene = Scene::new();
    let server = server.to_str().expect("UTF-8");
    let words = "run --system redis --nodes 1 --faults kill --seed 7 --time 8s --json --binary";
    let words: Vec<_> = words.split(' ').chain([server]).collect();
    let said = scene.say(&words);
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
    let Some(server) = program("etcd", "etcd-server") else {
        return;
    };
    let scene = Scene::new();
    scene.file("plan.toml", COMPACTED);
    let server = server.to_str().expect("UTF-8");
    let said = scene.say(&["run", "--plan", "plan.toml", "--json", "--binary", server]);
    let judgement = said.json();
    for id in ["LIN", "OBJ", "ROL-RESTART", "ROL-MEMBER"] {
        assert_eq!(verdict_of(&judgement, id), "valid", "{id}: {}", said.stdout);
    }
}

#[test]
fn a_sentinel_names_the_primary() {
    if program("redis-server", "redis-server").is_none() {
        return;
    }
    let said = store_check(&Scene::new(), "redis-sentinel");
    assert_eq!(said.code, 0, "{}{}", said.stdout, said.stderr);
    assert!(
        said.stdout
            .contains("n1 to n3 start together, and n1 leads")
    );
}

#[test]
fn a_task_that_fails_is_named() {
    if program("redis-server", "redis-server").is_none() {
        return;
    }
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

#[test]
fn the_adapters_keep_the_promise_of_each_answer() {
    if program("etcd", "etcd-server").is_none() {
        return;
    }
    let check = |file: &Path| {
        let said = store_check(&Scene::new(), file.to_str().expect("UTF-8"));
        assert_eq!(said.code, 0, "{}{}", said.stdout, said.stderr);
        assert!(
            said.stdout
                .contains("a kill during writes keeps the promise of each answer")
        );
    };
    check(&adapters().join("etcd.toml"));
    if std::env::var_os("KEYQUAKE_SLOW").is_none() {
        println!("left out: the adapter in Go, which takes a minute to build");
        return;
    }
    if program("go", "golang").is_none() {
        return;
    }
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
    check(&folder.path().join("etcd.toml"));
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

#[test]
fn a_node_that_stays_unhealthy_is_no_valid_end() {
    if program("redis-server", "redis-server").is_none() {
        return;
    }
    if std::env::var_os("KEYQUAKE_SLOW").is_none() {
        println!("left out: a node that stays unhealthy, which is given 20 s to recover");
        return;
    }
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
fn a_wrong_answer_is_named_and_a_run_finds_it_too() {
    if program("python3", "python3").is_none() {
        return;
    }
    let scene = Scene::new();
    let folder = scene.dir.path();
    fs::write(folder.join("liar.py"), LIAR).expect("written");
    fs::write(folder.join("liar.toml"), STORE).expect("written");
    let said = store_check(&scene, "liar.toml");
    assert_eq!(said.code, 1, "{}{}", said.stdout, said.stderr);
    let expected = "this is not so: a read finds the written value: expected value 1 was found, but nothing was found";
    assert!(said.stdout.contains(expected), "{}", said.stdout);

    let words = "run --system ./liar.toml --nodes 1 --faults none --time 4s --json";
    let said = scene.say(&words.split(' ').collect::<Vec<_>>());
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
fn an_operation_without_an_answer_is_named() {
    if program("python3", "python3").is_none() {
        return;
    }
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

#[test]
fn mistakes_in_the_file_have_their_line() {
    let scene = Scene::new();
    let folder = scene.dir.path();
    for (wrong, right, expected) in [
        (
            "\"{binray}\"",
            "\"{binary}\"",
            "line 8: there is no name {binray} here; there are {binary}",
        ),
        ("prots", "ports", "unknown field `prots`"),
        (
            "can = [\"read\"]",
            "can = [\"read\", \"write\"]",
            "needs at least \"read\" and \"write\"",
        ),
        ("format = 2", "format = 1", "it has format 2"),
    ] {
        fs::write(folder.join("wrong.toml"), STORE.replacen(right, wrong, 1)).expect("written");
        let said = scene.say(&["plan", "--system", "wrong.toml"]);
        assert_eq!(said.code, 2, "{wrong}");
        assert!(said.stderr.contains(expected), "{wrong}: {}", said.stderr);
    }
    let said = scene.say(&["plan", "--system", "nothing.toml"]);
    assert_eq!(said.code, 2);
    assert!(
        said.stderr.contains("nothing.toml can't be used"),
        "{}",
        said.stderr
    );
}
