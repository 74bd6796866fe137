//! The rules of the project that a machine can check: dependencies, file headers and sizes, plain words, links.
//! Run with `cargo test --test tidy`.

mod comments;
mod cycles;
mod features;
mod generated;
mod vocabulary;

use std::fs;
use std::path::{Path, PathBuf};

/// A file longer than this has more than one reason to exist.
const LINES_MAX: usize = 600;

fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

/// Adds the paths of all files below `dir`, relative to the root, except those that a `.gitignore` names literally.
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

/// The source files with these suffixes, as (path below the root, text), without generated code.
fn files(endings: &[&str]) -> Vec<(PathBuf, String)> {
    let mut paths = Vec::new();
    walk(Path::new(""), &mut vec![".git".into()], &mut paths);
    paths.sort();
    let files: Vec<_> = paths
        .into_iter()
        .filter(|path| !path.ends_with("proto/generated.rs"))
        .filter(|path| {
            endings
                .iter()
                .any(|end| path.to_string_lossy().ends_with(end))
        })
        .filter_map(|path| Some((path.clone(), fs::read_to_string(root().join(&path)).ok()?)))
        .collect();
    assert!(!files.is_empty(), "no file ends with {endings:?}");
    files
}

fn assert_none(complaints: Vec<String>) {
    assert!(complaints.is_empty(), "\n{}", complaints.join("\n"));
}

#[test]
fn every_source_file_says_what_it_is() {
    assert_none(
        files(&[".rs"])
            .iter()
            .filter(|(_, text)| !text.starts_with("//!"))
            .map(|(path, _)| format!("{}: does not begin with a //! header", path.display()))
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
fn nothing_is_left_undone_or_silenced() {
    // Spelled apart so that this file does not name itself.
    let mut banned = ["todo", "unimplemented"]
        .map(|word| format!("{word}!("))
        .to_vec();
    banned.extend(["dead_code", "unused"].map(|lint| format!("allow({lint}")));
    banned.push(format!("#[{}", "ignore"));
    let mut complaints = Vec::new();
    for (path, text) in files(&[".rs"]) {
        for word in banned.iter().filter(|word| text.contains(word.as_str())) {
            complaints.push(format!("{}: holds `{word}`", path.display()));
        }
    }
    assert_none(complaints);
}

#[test]
fn links_between_pages_lead_somewhere() {
    let mut complaints = Vec::new();
    for (path, text) in files(&[".md"]) {
        let folder = root().join(&path);
        let folder = folder.parent().expect("a file has a folder");
        for link in text
            .split("](")
            .skip(1)
            .filter_map(|rest| rest.split(')').next())
        {
            let target = link.split('#').next().unwrap_or_default();
            let outside = target.contains("://") || target.is_empty();
            if !outside && !folder.join(target).exists() {
                complaints.push(format!("{}: dead link {link}", path.display()));
            }
        }
    }
    assert_none(complaints);
}

#[test]
fn only_one_package_has_programs() {
    // `cargo install --git` refuses to choose, and leaves hidden folders out.
    let is_hidden = |path: &Path| {
        path.iter()
            .any(|part| part.to_string_lossy().starts_with('.'))
    };
    let mut packages = files(&["Cargo.toml"]);
    packages.retain(|(path, text)| {
        let folder = root().join(path).with_file_name("src");
        let has_programs = text.contains("[[bin]]")
            || folder.join("main.rs").exists()
            || folder.join("bin").exists();
        has_programs && !is_hidden(path)
    });
    let packages: Vec<_> = packages.iter().map(|(path, _)| path.as_path()).collect();
    assert_eq!(packages, [Path::new("Cargo.toml")]);
}

#[test]
fn arrows_between_rooms_go_one_way() {
    let forbidden = [
        ("checker/elle-rs", "keyquake-"),
        ("checker/audit", "keyquake-cluster"),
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
    for (room, other) in forbidden {
        let manifest = fs::read_to_string(root().join(room).join("Cargo.toml"))
            .expect("every room has a manifest");
        // Any crate that records or predicts a run may use its types.
        let is_shared = |line: &str| {
            ["keyquake-invariants", "keyquake-record"]
                .iter()
                .any(|name| line.starts_with(name))
        };
        let is_independent = ["checker/elle-rs", "node"].contains(&room);
        for line in manifest
            .lines()
            .filter(|line| is_independent || !is_shared(line))
        {
            if line.starts_with(other) {
                complaints.push(format!("{room} must not know `{line}`"));
            }
        }
    }
    assert_none(complaints);
}

/// Crates that know no store, and with them the command line.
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

/// The places of general crates that may name a store, and why.
const NAMES_A_STORE: [(&str, &str); 2] = [
    ("src/cli/", "the list of stores, and the help texts"),
    (
        "src/commands/admin/",
        "the command that speaks elastickv's own administration",
    ),
];

/// Whether a line names elastickv, or a release of its rollout (`6b`, `R6B`, `Stage6B`).
fn names_a_store(line: &str) -> bool {
    let line = line.to_lowercase();
    let words = line.split(|letter: char| !letter.is_ascii_alphanumeric());
    let is_release = |word: &str| {
        let stage = word.trim_start_matches("stage").trim_start_matches('r');
        matches!(stage.as_bytes(), [b'6', b'a'..=b'f'])
    };
    line.contains("elastickv") || words.into_iter().any(is_release)
}

#[test]
fn only_the_store_s_own_folder_knows_it() {
    let mut complaints = Vec::new();
    for (path, text) in files(&[".rs"]) {
        let path = path.to_string_lossy().into_owned();
        let is_general = GENERAL.iter().any(|room| {
            let folder = match *room {
                "src" => "src/".to_owned(),
                room => format!("{room}/src/"),
            };
            path.starts_with(&folder)
        });
        let excepted = NAMES_A_STORE
            .iter()
            .any(|(place, _)| path.starts_with(place));
        // Tests may use a store's words as examples.
        let source = text.split("#[cfg(test)]").next().unwrap_or_default();
        if is_general && !excepted {
            let lines = (1..).zip(source.lines());
            let named = lines.filter(|(_, line)| names_a_store(line));
            complaints.extend(named.map(|(number, line)| format!("{path}:{number}: {line}")));
        }
    }
    assert_none(complaints);
}

#[test]
fn every_fault_has_its_chapter() {
    let page = fs::read_to_string(root().join("docs/faults.md")).expect("the page about faults");
    let headings: Vec<_> = page
        .lines()
        .filter(|line| line.starts_with('#'))
        .flat_map(|line| line.split([' ', ',']))
        .collect();
    let is_missing = |name: &&str| !headings.contains(name);
    let names = keyquake_operator::CATALOGUE.names();
    let missing = names.into_iter().filter(is_missing);
    assert_none(
        missing
            .map(|name| format!("docs/faults.md: no chapter on {name}"))
            .collect(),
    );
}

/// Import cycles that have yet to be removed, as a directory and modules in it. No cycle may include another module.
const KNOWN_CYCLES: &[(&str, &str)] = &[
    ("checker/audit/src", "judge keyring look nonces"),
    ("checker/audit/src/look", "reader rows state"),
    ("checker/elle-rs/src", "graph levels txn"),
    ("checker/elle-rs/src/history", "file stream"),
    (
        "checker/elle-rs/src/txn",
        "judge schedule schedule/complete",
    ),
    ("nemesis/src", "catalogue faults schedule"),
    ("node/src", "api groups"),
    ("node/src", "encryption fsm"),
    ("node/src/consensus", "generations log"),
    (
        "node/src/consensus",
        "driver driver/membership driver/transfer handle pending seeded",
    ),
    ("results/src", "report run_info"),
    ("nemesis/operator/src", "draw expected"),
];

#[test]
fn modules_have_no_new_import_cycles() {
    let mut cycles = cycles::cycles(&files(&[".rs"]));
    for (dir, names) in KNOWN_CYCLES {
        let known: Vec<_> = names
            .split(' ')
            .map(|name| format!("{dir}/{name}"))
            .collect();
        cycles.retain(|cycle| !cycle.iter().all(|module| known.contains(module)));
    }
    let complaint = |cycle: &Vec<String>| format!("import cycle: {}", cycle.join(", "));
    assert_none(cycles.iter().map(complaint).collect());
}

#[test]
fn names_and_comments_are_plain() {
    assert_none(vocabulary::unclear_words(&files(&[".rs"])));
}

#[test]
fn comments_name_their_thing() {
    assert_none(comments::without_a_thing(&files(&[".rs"])));
}

#[test]
fn a_type_name_has_one_meaning() {
    assert_none(vocabulary::shared_names(&files(&[".rs"])));
}
