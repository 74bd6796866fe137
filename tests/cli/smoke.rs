//! One short run on a real cluster. A busy host may make it inconclusive, but never violated.

use std::collections::BTreeSet;
use std::path::Path;

use keyquake_test_support::{INCONCLUSIVE, Scene, leftovers, recorded, verdict_of};

#[test]
fn run_stores_all_its_files_and_leaves_no_processes() {
    let scene = Scene::new();
    let args = "run --json --seed 1 --time 3s --faults none --encryption storage";
    let output = scene.run(&args.split(' ').collect::<Vec<_>>());
    assert!([0, INCONCLUSIVE].contains(&output.code));
    for id in ["LIN", "SSER", "DUR", "ENC-PLAIN", "ENC-NONCE"] {
        assert_ne!(verdict_of(&output.json(), id), "violated", "{id}");
    }
    let run = scene.run_dir();
    for file in [
        "plan.toml",
        "history.kqh",
        "run.json",
        "verdict.json",
        "junit.xml",
        "report.html",
        "evidence/evidence.json",
        "logs/n1.log",
    ] {
        let size = std::fs::metadata(run.join(file)).expect(file).len();
        assert!(size > 0, "{file} is empty");
    }
    assert_eq!(leftovers(scene.dir.path()), [] as [String; 0]);

    let mut unrecorded = kinds_below(&run, &run);
    assert!(unrecorded.contains("logs/n.log"), "{unrecorded:?}");
    for path in recorded::names()
        .iter()
        .flat_map(|name| recorded::paths(name))
    {
        unrecorded.remove(&kind_of(&path));
    }
    assert!(
        unrecorded.is_empty(),
        "no recording has {unrecorded:?}; add one as described in tests/recorded/README.md"
    );

    crate::packed_runs::expand(&run);
    let checked = scene.run(&["check", "latest", "--json"]).json();
    assert_eq!(checked["invariants"], output.json()["invariants"]);
}

/// Returns the kinds of all files below a directory of a run.
fn kinds_below(run: &Path, dir: &Path) -> BTreeSet<String> {
    let mut kinds = BTreeSet::new();
    for entry in std::fs::read_dir(dir).expect("a directory") {
        let path = entry.expect("an entry").path();
        if path.is_dir() {
            kinds.extend(kinds_below(run, &path));
        } else {
            kinds.insert(kind_of(path.strip_prefix(run).expect("a path in the run")));
        }
    }
    kinds
}

/// Returns a path without the parts that vary between runs: numbers, the names of disk copies, and the store's files.
fn kind_of(path: &Path) -> String {
    let path = path.to_string_lossy().replace(char::is_numeric, "");
    let mut parts = Vec::from_iter(path.split('/'));
    if let ["evidence", copy, ..] = &mut parts[..]
        && copy.starts_with('-')
    {
        *copy = "*";
    }
    match parts[..] {
        ["nodes", ..] => parts.truncate(2),
        ["evidence", "*", ..] => parts.truncate(4),
        _ => {}
    }
    parts.join("/")
}
