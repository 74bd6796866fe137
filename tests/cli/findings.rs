//! What `keyquake findings` shows for recorded runs.

use keyquake_test_support::{Scene, recorded};

fn with_recording(name: &str) -> Scene {
    let scene = Scene::new();
    recorded::unpack(name, &scene.dir.path().join("runs"));
    scene
}

#[test]
fn earlier_ids_resolve_but_appear_only_in_the_details() {
    let scene = with_recording("drops-writes-from-6d");
    let list = scene.run(&["findings"]);
    assert_eq!((list.stdout.matches("F-").count(), &*list.stderr), (1, ""));
    let details = scene.run(&["findings", "show", "F-01nq"]).stdout;
    assert!(
        details.starts_with("F-dnk0") && details.contains("F-01nq"),
        "{details}"
    );
}

#[test]
fn a_leak_after_a_raft_key_rotation_is_in_the_database() {
    let scene = with_recording("cleartext-values-rotate-raft");
    for id in ["F-r2r9", "F-2ev2", "F-nzj0"] {
        let finding = scene.run(&["findings", "show", id, "--json"]).json();
        assert_eq!(finding["id"], "F-r2r9");
    }
}

#[test]
fn lost_writes_cite_the_power_loss_that_discarded_them() {
    let scene = with_recording("log-dir-not-synced");
    let details = scene.run(&["findings", "show", "F-dt5a"]).stdout;
    assert!(details.starts_with("F-dt5a"), "{details}");
    assert!(details.contains(" (power-loss"), "{details}");
}

#[test]
fn bug_report_escapes_store_text() {
    let scene = Scene::new();
    let run = recorded::unpack("drops-writes-from-6d", &scene.dir.path().join("runs"));
    let path = run.join("verdict.json");
    let verdict = std::fs::read_to_string(&path).unwrap();
    let field = "\"explanation\": \"";
    std::fs::write(
        path,
        verdict.replace(field, &format!("{field}Vec<T> [a](b) ")),
    )
    .unwrap();
    let report = scene
        .run(&["findings", "show", "F-dnk0", "--markdown"])
        .stdout;
    assert!(
        report.contains(r"**Observed:** Vec\<T> [a\](b) "),
        "{report}"
    );
}
