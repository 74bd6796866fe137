//! `keyquake gate`: a clean build passes, and a slower store or a dropped plan fails.

use keyquake_test_support::root;
use serde_json::Value;

use super::{Cli, array, assert_contains, string};

/// Copies a plan from `docs/plans` to the file `name`, optionally with a seeded bug. Returns its entry for a gate file.
pub fn add_plan(cli: &impl Cli, name: &str, source: &str, bug: Option<&str>) -> String {
    let text = std::fs::read_to_string(root().join("docs/plans").join(source)).expect("a plan");
    let bugs = bug.map_or(String::new(), |bug| format!("bugs = [\"{bug}\"]\n"));
    cli.write(
        name,
        &text.replace("[cluster]\n", &format!("[cluster]\n{bugs}")),
    );
    format!("[[plan]]\nfile = \"{name}\"\n")
}

/// Returns the kind and name of each problem in a gate report.
pub fn problems(report: &Value) -> Vec<(&str, &str)> {
    array(&report["problems"])
        .iter()
        .map(|problem| (string(&problem["kind"]), string(&problem["name"])))
        .collect()
}

pub fn a_build_is_compared_with_the_last_release(cli: &impl Cli) {
    let a = add_plan(cli, "a.toml", "matrix/values-sealed.toml", None);
    let b = add_plan(cli, "b.toml", "matrix/nothing-happens.toml", None);
    let gate = "format = 1\ntime = \"5s\"\n[combine]\nfaults = [\"none\"]\n\
                [gate]\nbaseline = \"baseline.json\"\nslower = 3.0\n";
    cli.write("gate.toml", &format!("{gate}random = 1\n{a}{b}"));
    let without_baseline = cli.run("gate gate.toml");
    assert_eq!(without_baseline.code, 2);
    assert_contains(&without_baseline.stderr, "--save-baseline");

    let first = cli.run("gate gate.toml --save-baseline --json");
    assert_eq!(first.code, 0);
    assert_eq!(array(&first.json()["trials"]).len(), 3);
    assert_contains(
        &cli.read("runs/gate/junit.xml"),
        "tests=\"3\" failures=\"0\"",
    );

    // Pretend that the last release was a hundred times as fast.
    let mut baseline: Value = serde_json::from_str(&cli.read("baseline.json")).expect("JSON");
    let speed = &mut baseline["plans"]["a.toml"]["operations_per_s"];
    *speed = (speed.as_f64().expect("a number") * 100.0).into();
    cli.write("baseline.json", &baseline.to_string());
    cli.write("gate.toml", &format!("{gate}{a}"));
    let second = cli.run("gate gate.toml --json");
    assert_eq!(second.code, 1);
    assert_contains(&second.stderr, "a.toml is valid; repeating it in isolation");
    let expected = [("missing", "b.toml"), ("slower", "a.toml")];
    assert_eq!(problems(&second.json()), expected);
}
