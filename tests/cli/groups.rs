//! Plans for clusters of several Raft groups.

use keyquake_test_support::{Scene, binary};
use std::path::Path;

#[test]
fn drawn_plans_aim_at_groups_and_have_their_steps() {
    let scene = Scene::new();
    let words = [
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
        .say(&[&words[..], &["--faults", "kill,operator"]].concat())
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
fn what_several_groups_can_t_do_is_refused_before_the_run() {
    let scene = Scene::new();
    for (cluster, entry, reason) in [
        ("groups = 5", "", "1 to 4 Raft groups, not 5"),
        (
            "groups = 2\nslots = [1, 2, 3, 1]",
            "",
            "there is no Raft group 3",
        ),
        (
            "groups = 2\nencryption = \"raft\"",
            "",
            "refuses the raft cutover",
        ),
        ("leaders = \"apart\"", "", "only with several Raft groups"),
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
            "refuses the raft cutover",
        ),
        (
            "groups = 2",
            "fault = \"save\", target = \"n1\"",
            "needs a cluster of one Raft group",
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
        let said = scene.say(&["run", "--plan", &scene.file("plan.toml", plan)]);
        assert_eq!(said.code, 2, "{reason}");
        assert!(said.stderr.contains(reason), "{}", said.stderr);
    }
    let said = scene.say(&["plan", "--system", "etcd", "--groups", "2"]);
    assert!(
        said.stderr.contains("etcd has one Raft group"),
        "{}",
        said.stderr
    );
}

#[test]
fn the_gate_in_place_of_jepsen_can_be_read() {
    let scene = Scene::new();
    let folder = scene.dir.path().join("keyquake");
    std::fs::create_dir(&folder).expect("a folder");
    let example = Path::new(env!("CARGO_MANIFEST_DIR")).join("examples/jepsen");
    for file in std::fs::read_dir(example).expect("the example").flatten() {
        std::fs::copy(file.path(), folder.join(file.file_name())).expect("a copy");
    }
    std::os::unix::fs::symlink(binary(), scene.dir.path().join("elastickv")).expect("a link");
    let said = scene.say(&["gate", "keyquake/gate.toml", "--dry-run"]);
    assert_eq!(said.code, 0, "{}", said.stderr);
    assert!(
        said.stdout.contains("dynamodb-multi-table"),
        "{}",
        said.stdout
    );
}
