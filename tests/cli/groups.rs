//! Plans for clusters of several Raft groups.

use keyquake_test_support::{Scene, binary};
use std::path::Path;

#[test]
fn generated_plans_target_groups_and_include_group_steps() {
    let scene = Scene::new();
    let args = [
        "plan",
        "--groups",
        "3",
        "--encryption",
        "keys",
        "--time",
        "5m",
        "--seed",
        "1",
    ];
    let plan = scene
        .run(&[&args[..], &["--faults", "kill,operator"]].concat())
        .stdout;
    for text in [
        "groups = 3",
        "\"leader of group 2\"",
        "\"split\"",
        "group = 3",
        "enable-storage-envelope",
    ] {
        assert!(plan.contains(text), "{text}: {plan}");
    }
    assert!(!plan.contains("\"member\"") && !plan.contains("raft-envelope"));
}

#[test]
fn rejects_unsupported_multi_group_plans() {
    let scene = Scene::new();
    for (cluster, entry, reason) in [
        ("groups = 5", "", "`groups` must be from 1 to 4, not 5"),
        (
            "groups = 2\nslots = [1, 2, 3, 1]",
            "",
            "there is no Raft group 3",
        ),
        (
            "groups = 2\nencryption = \"raft\"",
            "",
            "cannot enable Raft log encryption",
        ),
        ("leaders = \"apart\"", "", "needs several Raft groups"),
        (
            "",
            "fault = \"kill\", for = \"1s\", target = \"leader of group 2\"",
            "there is no Raft group 2",
        ),
        (
            "groups = 2",
            "fault = \"transfer\", target = \"n1\", group = 3",
            "there is no Raft group 3",
        ),
        (
            "groups = 2",
            "fault = \"admin\", call = \"enable-raft-envelope\"",
            "cannot enable Raft log encryption",
        ),
        (
            "groups = 2",
            "fault = \"save\", target = \"n1\"",
            "needs a cluster with a single Raft group",
        ),
        ("groups = 2", "fault = \"split\"", "missing field `key`"),
    ] {
        let faults = match entry {
            "" => String::new(),
            entry => format!("faults = [{{ at = \"1s\", {entry} }}]\n"),
        };
        let plan = format!(
            "format = 1\nseed = 1\ntime = \"5s\"\n{faults}[cluster]\nsystem = \"reference\"\nnodes = 3\n{cluster}\n\
             [[workloads]]\nname = \"append\"\n"
        );
        let output = scene.run(&["run", "--plan", &scene.file("plan.toml", plan)]);
        assert_eq!(output.code, 2, "{reason}");
        assert!(output.stderr.contains(reason), "{}", output.stderr);
    }
    let single = scene.run(&[
        "plan",
        "--system",
        "elastickv",
        "--nodes",
        "1",
        "--groups",
        "2",
    ]);
    assert!(
        single.stderr.contains("at least two voters"),
        "{}",
        single.stderr
    );
    let output = scene.run(&["plan", "--system", "etcd", "--groups", "2"]);
    assert!(
        output.stderr.contains("etcd supports only one Raft group"),
        "{}",
        output.stderr
    );
}

#[test]
fn jepsen_example_gate_is_valid() {
    let scene = Scene::new();
    let dir = scene.dir.path().join("keyquake");
    std::fs::create_dir(&dir).expect("a directory");
    let example = Path::new(env!("CARGO_MANIFEST_DIR")).join("examples/jepsen");
    for file in std::fs::read_dir(example).expect("the example").flatten() {
        std::fs::copy(file.path(), dir.join(file.file_name())).expect("a copy");
    }
    std::os::unix::fs::symlink(binary(), scene.dir.path().join("elastickv")).expect("a link");
    let output = scene.run(&["gate", "keyquake/gate.toml", "--dry-run"]);
    assert_eq!(output.code, 0, "{}", output.stderr);
    assert!(
        output.stdout.contains("dynamodb-multi-table"),
        "{}",
        output.stdout
    );
}
