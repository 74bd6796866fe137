//! `keyquake matrix` rejects bad input, and its table `docs/matrix.toml` covers every plan.

use keyquake_test_support::{Scene, docs, matrix};

#[test]
fn unknown_bugs_and_plans_are_refused() {
    let scene = Scene::new();
    let table = docs("matrix.toml");
    let refused = |words: &[&str], text: &str| {
        let said = scene.say(&[&["matrix"], words].concat());
        assert_eq!(said.code, 2, "{words:?}");
        assert!(said.stderr.contains(text), "{}", said.stderr);
    };
    refused(&[], "name it with --table");
    // A table that lacks a bug, or has another invariant for it than the catalogue, is refused first.
    refused(&["--table", &table, "--bug", "gremlin"], "no bug gremlin");
    let other = docs("plans/rollout/only-6a.toml");
    let words = ["--table", &table, "--plan", &other, "--bug", "stale-read"];
    let plan = std::fs::read_to_string(&other).expect("the plan");
    let with = plan.replace("[cluster]\n", "[cluster]\nbugs = [\"stale-read\"]\n");
    let with = scene.file("with.toml", with);
    refused(
        &[&words[..2], &["--plan", &with], &words[4..]].concat(),
        "has a bug in it",
    );
}

/// No plan in the folder is missing in the table.
#[test]
fn every_plan_of_the_matrix_is_for_some_bug() {
    let rows = matrix::rows();
    for plan in matrix::plans_in("plans/matrix") {
        assert!(rows.iter().any(|row| row.plan == plan), "{plan}");
    }
}
