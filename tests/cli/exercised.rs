//! An invariant passes only if the run had its subject, and a plan can require that.

use std::fs;

use keyquake_test_support::{CommandOutput, Scene, recorded};

/// Checks a recording whose plan requires these invariants.
fn check_requiring(recording: &str, ids: &[&str]) -> CommandOutput {
    let scene = Scene::new();
    let dir = tempfile::tempdir().expect("a directory");
    let run = recorded::unpack(recording, dir.path());
    let path = run.join("plan.toml");
    let plan = fs::read_to_string(&path).expect("a plan");
    fs::write(path, format!("require = {ids:?}\n{plan}")).expect("the plan is written");
    scene.run(&["check", &run.to_string_lossy(), "--json"])
}

#[test]
fn a_required_invariant_must_be_exercised() {
    assert_eq!(check_requiring("valid", &["LIN", "DUR"]).code, 0);
    let output = check_requiring("valid", &["LIN", "ENC-ROTATE"]);
    assert_eq!(output.code, 3);
    let expected = "not exercised: ENC-ROTATE (Key rotation);";
    assert!(output.stdout.contains(expected), "{}", output.stdout);
    // This run has a valid verdict on the invariant, but only transferred the leadership.
    assert_eq!(
        check_requiring("valid-halt", &["ROL-STARTUP-ROTATE"]).code,
        3
    );
    assert_eq!(check_requiring("stale-read", &["ENC-ROTATE"]).code, 1);
}

#[test]
fn an_unknown_required_invariant_is_rejected() {
    let scene = Scene::new();
    let plan = scene.run(&["plan", "--seed", "1"]).stdout;
    assert!(!plan.contains("require"), "{plan}");
    let path = scene.file("plan.toml", format!("require = ['ENC-ROTAT']\n{plan}"));
    let output = scene.run(&["run", "--plan", &path]);
    assert_eq!(output.code, 2);
    let expected = "did you mean `ENC-ROTATE`?";
    assert!(output.stderr.contains(expected), "{}", output.stderr);
}
