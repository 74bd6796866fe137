//! `keyquake matrix` rejects bad input, and its table `docs/matrix.toml` covers every plan.

use keyquake_test_support::{Scene, docs, matrix};

#[test]
fn rejects_unknown_bugs_and_invalid_plans() {
    let scene = Scene::new();
    let table = docs("matrix.toml");
    let refused = |args: &[&str], text: &str| {
        let output = scene.run(&[&["matrix"], args].concat());
        assert_eq!(output.code, 2, "{args:?}");
        assert!(output.stderr.contains(text), "{}", output.stderr);
    };
    refused(&[], "specify it with --table");
    // This also validates `docs/matrix.toml`. If it omitted a bug or named a wrong invariant, that error would be
    // reported instead of the unknown bug.
    refused(&["--table", &table, "--bug", "gremlin"], "no bug gremlin");
    let other = docs("plans/rollout/only-6a.toml");
    let args = ["--table", &table, "--plan", &other, "--bug", "stale-read"];
    let plan = std::fs::read_to_string(&other).expect("the plan");
    let with = plan.replace("[cluster]\n", "[cluster]\nbugs = [\"stale-read\"]\n");
    let with = scene.file("with.toml", with);
    refused(
        &[&args[..2], &["--plan", &with], &args[4..]].concat(),
        "enables a seeded bug",
    );
}

/// Checks that the table lists every plan in the directory.
#[test]
fn every_matrix_plan_is_used_by_a_bug() {
    let rows = matrix::rows();
    for plan in matrix::plans_in("plans/matrix") {
        assert!(rows.iter().any(|row| row.plan == plan), "{plan}");
    }
}
