//! Enforces the project's conventions for dependencies, file headers and sizes, type names and Markdown. Run with
//! `cargo test --test tidy`.

mod cycles;
mod features;
mod markdown;
mod type_names;

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

/// The maximum number of lines per file. A longer file usually has more than one responsibility.
const LINES_MAX: usize = 600;

fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

/// Adds the paths of all files below `dir`, relative to the root. Skips files that are listed by their literal name in
/// a `.gitignore`.
///
/// The tests do not call git, so that they also run in a source archive.
fn walk(dir: &Path, ignored: &mut Vec<PathBuf>, paths: &mut Vec<PathBuf>) {
    let rules = fs::read_to_string(root().join(dir).join(".gitignore")).unwrap_or_default();
    ignored.extend(rules.lines().map(|rule| dir.join(rule.trim_matches('/'))));
    for entry in fs::read_dir(root().join(dir)).expect("a readable directory") {
        let entry = entry.expect("an entry");
        let path = dir.join(entry.file_name());
        if ignored.contains(&path) {
            continue;
        }
        if entry.file_type().expect("a file type").is_dir() {
            walk(&path, ignored, paths);
        } else {
            paths.push(path);
        }
    }
}

/// Returns the path and text of each file with one of these suffixes, except generated code. Paths are relative to
/// the repository root.
fn files(extensions: &[&str]) -> Vec<(PathBuf, String)> {
    let mut paths = Vec::new();
    walk(Path::new(""), &mut vec![".git".into()], &mut paths);
    paths.sort();
    let files: Vec<_> = paths
        .into_iter()
        .filter(|path| !path.ends_with("proto/generated.rs"))
        .filter(|path| {
            extensions
                .iter()
                .any(|end| path.to_string_lossy().ends_with(end))
        })
        .filter_map(|path| Some((path.clone(), fs::read_to_string(root().join(&path)).ok()?)))
        .collect();
    assert!(!files.is_empty(), "no file ends with {extensions:?}");
    files
}

fn assert_none(complaints: Vec<String>) {
    assert!(complaints.is_empty(), "\n{}", complaints.join("\n"));
}

#[test]
fn every_source_file_has_a_module_comment() {
    assert_none(
        files(&[".rs"])
            .iter()
            .filter(|(_, text)| !text.starts_with("//!"))
            .map(|(path, _)| format!("{}: does not start with a //! header", path.display()))
            .collect(),
    );
}

#[test]
fn files_stay_small() {
    assert_none(
        files(&[".rs"])
            .iter()
            .filter(|(_, text)| text.lines().count() > LINES_MAX)
            .map(|(path, text)| {
                format!(
                    "{}: {} lines, at most {LINES_MAX}",
                    path.display(),
                    text.lines().count()
                )
            })
            .collect(),
    );
}

#[test]
fn no_placeholders_or_suppressed_warnings() {
    // The patterns are assembled at run time so that this file does not match them.
    let mut banned = ["todo", "unimplemented"]
        .map(|word| format!("{word}!("))
        .to_vec();
    banned.extend(["dead_code", "unused"].map(|lint| format!("allow({lint}")));
    banned.push(format!("#[{}", "ignore"));
    let mut complaints = Vec::new();
    for (path, text) in files(&[".rs"]) {
        for word in banned.iter().filter(|word| text.contains(word.as_str())) {
            complaints.push(format!("{}: contains `{word}`", path.display()));
        }
    }
    assert_none(complaints);
}

#[test]
fn only_one_package_has_binaries() {
    // `cargo install --git` fails if several packages have binaries. It ignores hidden directories.
    let is_hidden = |path: &Path| {
        path.iter()
            .any(|part| part.to_string_lossy().starts_with('.'))
    };
    let mut packages = files(&["Cargo.toml"]);
    packages.retain(|(path, text)| {
        let dir = root().join(path).with_file_name("src");
        let has_binaries =
            text.contains("[[bin]]") || dir.join("main.rs").exists() || dir.join("bin").exists();
        has_binaries && !is_hidden(path)
    });
    let packages: Vec<_> = packages.iter().map(|(path, _)| path.as_path()).collect();
    assert_eq!(packages, [Path::new("Cargo.toml")]);
}

#[test]
fn crates_have_no_forbidden_dependencies() {
    let forbidden = [
        ("checker/elle-rs", "keyquake-"),
        ("checker/audit", "keyquake-cluster"),
        ("checker/audit", "keyquake-judge"),
        ("checker/audit", "keyquake-nemesis"),
        ("checker/audit", "keyquake-node"),
        ("checker/audit", "keyquake-operator"),
        ("checker/audit", "keyquake-systems"),
        ("checker/audit", "keyquake-workloads"),
        ("checker/audit", "tokio"),
        ("checker/judge", "keyquake-cluster"),
        ("checker/judge", "keyquake-nemesis"),
        ("checker/judge", "keyquake-operator"),
        ("checker/judge", "keyquake-workloads"),
        ("workloads", "keyquake-"),
        ("cluster/switch", "keyquake-"),
        ("cluster/switch", "tokio"),
        ("cluster", "keyquake-"),
        ("cluster", "bollard"),
        ("docker", "keyquake-nemesis"),
        ("docker", "keyquake-systems"),
        ("docker", "keyquake-node"),
        ("docker", "keyquake-workloads"),
        ("nemesis", "keyquake-workloads"),
        ("nemesis", "elle-rs"),
        ("nemesis", "keyquake-operator"),
        ("nemesis", "keyquake-rollout"),
        ("checker/rollout", "keyquake-"),
        ("checker/rollout", "tokio"),
        ("nemesis/operator", "keyquake-systems"),
        ("nemesis/operator", "keyquake-workloads"),
        ("results", "keyquake-cluster"),
        ("results", "keyquake-nemesis"),
        ("systems", "keyquake-nemesis"),
        ("systems/formats", "keyquake-"),
        ("systems/formats", "tokio"),
        ("node", "keyquake-"),
        ("node", "elle-rs"),
    ];
    let mut complaints = Vec::new();
    for (package, other) in forbidden {
        let manifest = fs::read_to_string(root().join(package).join("Cargo.toml"))
            .expect("every crate has a manifest");
        // Any crate that records or predicts a run may use the types of these shared crates.
        let is_shared = |line: &str| {
            ["keyquake-invariants", "keyquake-record"]
                .iter()
                .any(|name| line.starts_with(name))
        };
        let is_independent = ["checker/elle-rs", "node"].contains(&package);
        for line in manifest
            .lines()
            .filter(|line| is_independent || !is_shared(line))
        {
            if line.starts_with(other) {
                complaints.push(format!("{package} must not depend on `{line}`"));
            }
        }
    }
    assert_none(complaints);
}

/// The crates that must not mention a specific store. The command-line crate is one of them.
const GENERAL: [&str; 13] = [
    "campaigns",
    "campaigns/trials",
    "checker/run",
    "cluster",
    "docker",
    "nemesis",
    "results",
    "results/serve",
    "results/terminal",
    "runner",
    "runner/plan",
    "src",
    "workloads",
];

/// The paths in generic crates that may mention a store, each with the reason.
const NAMES_A_STORE: [(&str, &str); 2] = [
    ("src/cli/", "the list of stores, and the help texts"),
    (
        "src/commands/admin/",
        "the command that implements elastickv's admin protocol",
    ),
];

/// Returns whether a line mentions elastickv or a release of its rollout (`6b`, `R6B`, `Stage6B`).
fn names_a_store(line: &str) -> bool {
    let line = line.to_lowercase();
    let words = line.split(|ch: char| !ch.is_ascii_alphanumeric());
    let is_release = |word: &str| {
        let stage = word.trim_start_matches("stage").trim_start_matches('r');
        matches!(stage.as_bytes(), [b'6', b'a'..=b'f'])
    };
    line.contains("elastickv") || words.into_iter().any(is_release)
}

#[test]
fn generic_crates_mention_no_store() {
    let mut complaints = Vec::new();
    for (path, text) in files(&[".rs"]) {
        let path = path.to_string_lossy().into_owned();
        let is_general = GENERAL.iter().any(|package| {
            let dir = match *package {
                "src" => "src/".to_owned(),
                package => format!("{package}/src/"),
            };
            path.starts_with(&dir)
        });
        let excepted = NAMES_A_STORE
            .iter()
            .any(|(prefix, _)| path.starts_with(prefix));
        // Tests may use the names of a store as examples.
        let source = text.split("#[cfg(test)]").next().unwrap_or_default();
        if is_general && !excepted && !path.ends_with("/tests.rs") {
            let lines = (1..).zip(source.lines());
            let named = lines.filter(|(_, line)| names_a_store(line));
            complaints.extend(named.map(|(number, line)| format!("{path}:{number}: {line}")));
        }
    }
    assert_none(complaints);
}

/// Import cycles that have yet to be removed, each as a directory and the modules involved. These cycles must not grow
/// to include other modules.
const KNOWN_CYCLES: &[(&str, &str)] = &[
    ("checker/audit/src", "checks inspect keyring nonces"),
    ("checker/elle-rs/src", "graph levels txn"),
    ("checker/elle-rs/src/history", "file stream"),
    ("checker/elle-rs/src/txn", "graph_check schedule"),
    ("checker/elle-rs/src/txn", "graph_check schedule/complete"),
    ("node/src", "api groups"),
    ("node/src", "encryption fsm"),
    ("node/src/consensus", "generations log"),
    ("node/src/consensus", "driver handle pending seeded"),
    (
        "node/src/consensus",
        "driver/membership driver/transfer handle pending",
    ),
    ("nemesis/operator/src", "expected generate"),
];

#[test]
fn import_cycles_are_exactly_the_known_ones() {
    let found: BTreeSet<BTreeSet<String>> = cycles::cycles(&files(&[".rs"]))
        .into_iter()
        .map(BTreeSet::from_iter)
        .collect();
    let known: BTreeSet<BTreeSet<String>> = KNOWN_CYCLES
        .iter()
        .map(|(dir, names)| {
            names
                .split(' ')
                .map(|name| format!("{dir}/{name}"))
                .collect()
        })
        .collect();
    let new = found
        .difference(&known)
        .map(|cycle| format!("import cycle: {cycle:?}"));
    let obsolete = known
        .difference(&found)
        .map(|cycle| format!("obsolete entry in KNOWN_CYCLES: {cycle:?}"));
    assert_none(new.chain(obsolete).collect());
}

#[test]
fn type_names_are_unambiguous() {
    assert_none(type_names::shared_names(&files(&[".rs"])));
}
