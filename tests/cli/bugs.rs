//! `keyquake matrix` and its table, `docs/matrix.toml`: each seeded bug of the reference store is found under
//! the plans named for it, and these are valid without it.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use serde_json::Value;

use crate::docker::is_here;
use keyquake_test_support::{CommandOutput, Scene, leftovers};

fn docs(below: &str) -> String {
    let path = Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("docs")
        .join(below);
    path.display().to_string()
}

/// The files in a folder of plans.
fn plans_in(folder: &Path) -> Vec<String> {
    let entries = std::fs::read_dir(folder).expect("the plans");
    let path = |entry: std::io::Result<std::fs::DirEntry>| entry.expect("an entry").path();
    entries
        .map(|entry| path(entry).display().to_string())
        .collect()
}

/// A bug of the table under one of its plans.
struct Row {
    bug: String,
    breaks: String,
    plan: String,
}

fn table() -> Vec<Row> {
    let text = std::fs::read_to_string(docs("matrix.toml")).expect("the table");
    let table: toml::Table = text.parse().expect("TOML");
    let mut rows = Vec::new();
    for (bug, entry) in table["bugs"].as_table().expect("bugs") {
        let plans = entry.get("plans").and_then(toml::Value::as_array);
        rows.extend(plans.into_iter().flatten().map(|plan| Row {
            bug: bug.clone(),
            breaks: entry["breaks"].as_str().expect("an invariant").to_owned(),
            plan: plan.as_str().expect("a path").to_owned(),
        }));
    }
    rows
}

/// An option, repeated for each value.
fn each(option: &str, values: impl IntoIterator<Item = String>) -> Vec<String> {
    let values = values.into_iter();
    let words = values.flat_map(|value| [option.to_owned(), value]);
    words.collect()
}

/// Runs a part of the matrix: every bug has to be found, and every plan to be valid without one. A bug need not show in
/// each run, and a busy machine may do too little to judge, so there may be more runs.
fn assert_found(table: &str, part: &[String], side_by_side: &str) {
    let scene = Scene::new();
    let matrix = |more: &[&str], part: &[String]| {
        let mut words = vec!["matrix", "--json", "--table", table];
        words.extend(["--side-by-side", side_by_side]);
        words.extend(more);
        words.extend(part.iter().map(String::as_str));
        scene.say(&words)
    };
    let rows = |judged: &Value, of: &str| judged[of].as_array().expect("rows").clone();
    let mut judged = matrix(&["--clean"], part).json();
    let mut undecided = rows(&judged, "clean");
    assert!(undecided.iter().all(|row| row["violated"] == 0), "{judged}");
    undecided.retain(|row| row["inconclusive"] == 1);
    let is_undecided = |bug: &Value| undecided.iter().any(|row| row["plan"] == bug["plan"]);
    let missed = rows(&judged, "bugs").into_iter();
    let missed = missed.filter(|row| is_undecided(row) || row["found"] == 0);
    let missed = missed.map(|row| row["bug"].as_str().expect("a name").to_owned());
    let missed = each("--bug", missed);
    if !missed.is_empty() {
        judged = matrix(&["--clean", "--runs", "3"], &missed).json();
    }
    for row in rows(&judged, "clean") {
        assert!(row["violated"] == 0 && row["valid"] != 0, "{row}");
    }
    for row in rows(&judged, "bugs") {
        assert_ne!(row["found"], 0, "{row}; missed at first: {missed:?}");
    }
}

/// Whether the nodes of a plan have disks that can lose their power, or fail.
fn needs_fuse(plan: &str) -> bool {
    let text = std::fs::read_to_string(docs(plan)).expect("a plan");
    ["power-loss", "disk-error", "file = "]
        .iter()
        .any(|sign| text.contains(sign))
}

/// Bugs that need a moment which many runs under their plans don't have.
const MISSED_OFTEN: [&str; 3] = [
    "back-off-grows",
    "connections-never-freed",
    "large-values-keep-key",
];

/// Bugs that only a power loss or a failing disk shows have a test of their own.
fn one_for_each_invariant() -> BTreeSet<String> {
    let rows = table().into_iter().rev();
    let rows = rows.filter(|row| !MISSED_OFTEN.contains(&&*row.bug) && !needs_fuse(&row.plan));
    let bugs: BTreeMap<_, _> = rows.map(|row| (row.breaks, row.bug)).collect();
    bugs.into_values().collect()
}

/// Whether the next test runs this plan of the rollout without a bug.
pub fn is_run_without_a_bug(plan: &Path) -> bool {
    let bugs = one_for_each_invariant();
    let mut rows = table().into_iter();
    std::env::var_os("KEYQUAKE_SLOW").is_some()
        || rows.any(|row| bugs.contains(&row.bug) && Path::new(&docs(&row.plan)) == plan)
}

/// One bug for each invariant; `KEYQUAKE_SLOW` adds the others, and the plans that are for no bug.
#[test]
fn bugs_are_found_and_plans_are_valid_without_them() {
    let part = if std::env::var_os("KEYQUAKE_SLOW").is_some() {
        let folders = ["plans/matrix", "plans/rollout"];
        let plans = folders.map(|folder| plans_in(docs(folder).as_ref()));
        each("--plan", plans.concat())
    } else {
        println!("one bug for each invariant; ./test --slow runs all");
        each("--bug", one_for_each_invariant())
    };
    // Runs mostly wait: this many take one processor.
    assert_found(&docs("matrix.toml"), &part, "3");
}

#[test]
fn disks_that_forget_or_fail_show_what_was_never_synced() {
    if !Path::new("/dev/fuse").exists() {
        return println!("skipped: there is no /dev/fuse, which disks with power need");
    }
    let bugs = ["sidecar-not-synced", "failed-sync-ignored"];
    assert_found(
        &docs("matrix.toml"),
        &each("--bug", bugs.map(str::to_owned)),
        "2",
    );
}

/// The plans of the rollout on images: a startup guard and a cutover that one member prevents;
/// `KEYQUAKE_SLOW` adds the others.
#[test]
fn bugs_are_found_in_containers() {
    if !is_here() {
        return;
    }
    let scene = Scene::new();
    let table = scene.dir.path().join("matrix.toml");
    std::fs::copy(docs("matrix.toml"), &table).expect("a copy of the table");
    let folder = scene.dir.path().join("plans/rollout");
    std::fs::create_dir_all(&folder).expect("a folder");
    for plan in plans_in(docs("plans/rollout").as_ref()) {
        let text = std::fs::read_to_string(&plan).expect("a plan");
        let text = text.replace("[cluster]\n", "[cluster]\nruntime = \"docker\"\n");
        let name = Path::new(&plan).file_name().expect("a name");
        std::fs::write(folder.join(name), text).expect("a plan for containers");
    }
    let part = if std::env::var_os("KEYQUAKE_SLOW").is_some() {
        each("--plan", plans_in(&folder))
    } else {
        println!("two bugs; ./test --slow runs all");
        let bugs = ["guard-skips-kek", "capable-without-flag"];
        each("--bug", bugs.map(str::to_owned))
    };
    assert_found(table.to_str().expect("UTF-8"), &part, "2");
}

/// As `keyquake run --bug NAME` does it.
#[test]
fn default_runs_find_the_bugs_that_clients_can_see() {
    let scene = Scene::new();
    let drawn = scene.say(&["plan", "--seed", "1"]).stdout;
    let (table, plan) = (docs("matrix.toml"), scene.file("plan.toml", drawn));
    let mut words = vec!["matrix", "--table", &table, "--plan", &plan];
    for bug in ["stale-read", "lost-write", "double-apply"] {
        words.extend(["--bug", bug]);
    }
    // A bug need not show in the first run.
    let found = |runs| scene.say(&[&words[..], &["--runs", runs]].concat()).code == 0;
    assert!(found("1") || found("3"));
}

/// The cells that a matrix is running.
fn under_way(scene: &Scene) -> Vec<PathBuf> {
    let now = scene.dir.path().join("runs/.matrix/now");
    let entries = std::fs::read_dir(now).expect("a matrix was here");
    entries
        .map(|entry| entry.expect("an entry").path())
        .collect()
}

#[test]
fn bugs_are_found_and_a_second_call_goes_on() {
    let scene = Scene::new();
    let table = docs("matrix.toml");
    let mut words = vec!["matrix", "--table", &table, "--clean", "--json"];
    // One after another: the second is under way when the first is done.
    words.extend(["--side-by-side", "1", "--bug", "gate-two-of-three"]);
    let mut first = scene.keyquake(&words);
    let first = first.stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut first = first.spawn().expect("keyquake starts");
    let lines = BufReader::new(first.stderr.as_mut().expect("its stderr is a pipe")).lines();
    let lines = lines.map(|line| line.expect("a line"));
    let done = lines.into_iter().find(|line| line.contains(", run 1: "));
    assert!(done.is_some(), "a cell is told when it is done");
    let pid = first.id().to_string();
    let ended = Command::new("kill").args(["-INT", &pid]).status();
    assert!(ended.expect("kill runs").success());
    let ended = CommandOutput::of(first.wait_with_output().expect("it ends"));
    let stdout = &ended.stdout;
    assert_eq!(ended.code, 3, "what is missing is not valid: {stdout}");
    assert_eq!(under_way(&scene), [] as [PathBuf; 0]);
    assert_eq!(leftovers(scene.dir.path()), [] as [String; 0]);

    let whole = scene.say(&words);
    assert_eq!(whole.code, 0, "{}", whole.stdout);
    assert!(whole.stderr.contains("1 of 2 runs are done already"));
    let matrix = whole.json();
    assert_eq!(matrix["missing"], 0);
    for row in matrix["bugs"].as_array().expect("rows") {
        assert!(row["found"] == 1 && row["runs"] == 1, "{row}");
    }
    for row in matrix["clean"].as_array().expect("rows") {
        assert_eq!(row["valid"], 1, "{row}");
    }
    let slowest = matrix["slowest_s"].as_f64().expect("a time");
    assert!(slowest > 0.0, "{slowest} s");

    let again = scene.say(&words);
    assert!(again.stderr.contains("2 of 2 runs are done already"));
    assert_eq!(again.stdout, whole.stdout);
}

#[test]
fn a_bug_that_is_not_found_is_no_pass() {
    let scene = Scene::new();
    let calm = docs("plans/matrix/nothing-happens.toml");
    let table = docs("matrix.toml");
    let words = ["matrix", "--table", &table, "--plan", &calm];
    let said = scene.say(&[&words[..], &["--bug", "6a-proposes"]].concat());
    assert_eq!(said.code, 1);
    assert!(said.stdout.contains("0 of 1 bugs found"), "{}", said.stdout);
    // Folders of runs with an unexpected verdict are kept, to be looked at.
    assert!(said.stderr.contains("kept in "), "{}", said.stderr);
}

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
    let table = table();
    for plan in plans_in(docs("plans/matrix").as_ref()) {
        let named = |row: &Row| plan == docs(&row.plan);
        assert!(table.iter().any(named), "{plan}");
    }
}
