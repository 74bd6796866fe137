//! A missing or damaged file in a run directory never improves the verdict.

use std::collections::HashSet;
use std::fs::{self, File};
use std::io::Read;
use std::path::{Path, PathBuf};

use keyquake_audit::files_below;
use keyquake_test_support::{CommandOutput, INCONCLUSIVE, Scene, recorded, verdict_of};

/// A recording with a manifest. Only the log of its single node shows its violation.
const WITH_MANIFEST: &str = "kek-in-only-log";
const MANIFEST: &str = "evidence/manifest.json";
/// The files and directories on which no verdict is based.
const NOT_EVIDENCE: [&str; 7] = [
    "audit.json",
    "certificates",
    "files",
    "junit.xml",
    "report.html",
    "trial.json",
    "verdict.json",
];

fn is_slow() -> bool {
    std::env::var_os("KEYQUAKE_SLOW").is_some()
}

fn unpack(name: &str) -> (Scene, PathBuf) {
    let scene = Scene::new();
    let run = recorded::unpack(name, &scene.dir.path().join("runs"));
    (scene, run)
}

/// Checks the run while one file has these contents, or is missing.
fn check_with(scene: &Scene, file: &Path, contents: Option<&[u8]>) -> CommandOutput {
    // Move the file instead of overwriting it, because it may have other hard links.
    let original = scene.dir.path().join("original");
    fs::rename(file, &original).unwrap();
    if let Some(contents) = contents {
        fs::write(file, contents).unwrap();
    }
    let output = scene
        .keyquake(&["check", "latest", "--json"])
        .output()
        .unwrap();
    fs::rename(original, file).unwrap();
    CommandOutput::of(output)
}

/// Returns no contents, empty contents, and about the first half of a file, up to a line boundary if there is one.
fn damaged_versions(file: &Path) -> Vec<Option<Vec<u8>>> {
    let length = fs::metadata(file).unwrap().len();
    if length == 0 {
        return vec![None];
    }
    let mut start = Vec::new();
    // Journals are preallocated, so half of their length would remove only zeros.
    File::open(file)
        .unwrap()
        .take((length / 2).min(1 << 14))
        .read_to_end(&mut start)
        .unwrap();
    if let Some(end) = start.iter().rposition(|byte| *byte == b'\n') {
        start.truncate(end + 1);
    }
    vec![None, Some(Vec::new()), Some(start)]
}

#[derive(Clone, Copy, PartialEq)]
enum Files {
    All,
    /// One of the files whose paths differ only in digits. All files of all recordings would take an hour.
    OnePerKind,
}

/// Damages the files of a recording in turn. Returns `false` without doing so if the recording is not violated.
fn assert_never_valid(name: &str, files: Files) -> bool {
    let (scene, run) = unpack(name);
    if scene.run(&["check", "latest"]).code != 1 {
        return false;
    }
    let has_manifest = run.join(MANIFEST).exists();
    let mut kinds = HashSet::new();
    for (number, file) in files_below(&run).unwrap().into_iter().enumerate() {
        let relative = file.strip_prefix(&run).unwrap().to_str().unwrap();
        if files == Files::OnePerKind && !kinds.insert(relative.replace(char::is_numeric, "")) {
            continue;
        }
        let is_input =
            relative != MANIFEST && !NOT_EVIDENCE.iter().any(|name| relative.starts_with(name));
        let mut versions = damaged_versions(&file);
        // Most files belong to the storage engine. They are usually damaged in only one way.
        let is_exhaustive = is_slow() && files == Files::All;
        if !is_exhaustive && (relative.contains("/fsm.db/") || relative.contains("/wal/")) {
            versions = vec![versions[number % versions.len()].clone()];
        }
        for contents in versions {
            let CommandOutput {
                code,
                stdout,
                stderr,
            } = check_with(&scene, &file, contents.as_deref());
            let output = stdout + &stderr;
            let case = format!(
                "{name}: {relative} with {:?} bytes",
                contents.map(|bytes| bytes.len())
            );
            assert!(
                (1..=3).contains(&code),
                "{case}: exit code {code}\n{output}"
            );
            if has_manifest && is_input {
                assert!(output.contains(relative), "{case} is not named\n{output}");
            }
        }
    }
    true
}

#[test]
fn a_run_with_a_manifest_never_becomes_valid() {
    assert!(assert_never_valid(WITH_MANIFEST, Files::All));
}

#[test]
fn a_run_of_an_earlier_version_never_becomes_valid() {
    let fast = ["lost-increments", "node-exits"];
    for name in recorded::names() {
        if fast.contains(&name.as_str()) {
            assert!(
                assert_never_valid(&name, Files::All),
                "{name} is not violated"
            );
        } else if is_slow() {
            assert_never_valid(&name, Files::OnePerKind);
        }
    }
}

#[test]
fn a_log_that_lost_its_leak_is_named_with_or_without_a_manifest() {
    let (scene, run) = unpack(WITH_MANIFEST);
    let log = run.join("logs/n1.log");
    fs::write(&log, vec![b'x'; fs::read(&log).unwrap().len()]).unwrap();
    for command in ["check", "audit"] {
        let output = scene.run(&[command, "latest", "--json"]);
        assert_eq!(output.code, INCONCLUSIVE);
        assert_eq!(
            verdict_of(&output.json(), "ENC-KEYS-SECRET"),
            "inconclusive"
        );
        assert!(output.stdout.contains("logs/n1.log was modified"));
    }
    let output = check_with(&scene, &run.join(MANIFEST), None);
    assert_eq!(output.code, INCONCLUSIVE);
    assert!(
        output.stdout.contains("check logs/n1.log"),
        "{}",
        output.stdout
    );
}

#[test]
fn availability_needs_the_evidence_index_and_the_facts() {
    let (scene, run) = unpack("valid-partition");
    assert_eq!(scene.run(&["check", "latest"]).code, 0);
    for name in ["evidence/evidence.json", "history.facts.jsonl"] {
        for contents in damaged_versions(&run.join(name)) {
            let output = check_with(&scene, &run.join(name), contents.as_deref());
            assert_eq!(output.code, INCONCLUSIVE, "{name}");
            assert_eq!(verdict_of(&output.json(), "AVAIL"), "inconclusive");
            assert!(
                output.stdout.contains(&format!("damaged: {name}")),
                "{}",
                output.stdout
            );
        }
    }
}

#[test]
fn a_damaged_evidence_index_does_not_hide_a_leak() {
    let (scene, run) = unpack("kek-in-log");
    let output = check_with(&scene, &run.join("evidence/evidence.json"), Some(b"{"));
    assert_eq!(verdict_of(&output.json(), "ENC-KEYS-SECRET"), "violated");
}

#[test]
fn filling_the_holes_of_a_file_is_not_damage() {
    let (scene, run) = unpack(WITH_MANIFEST);
    let files = files_below(&run.join("nodes")).unwrap();
    let journal = files
        .iter()
        .max_by_key(|file| fs::metadata(file).unwrap().len())
        .unwrap();
    let output = check_with(&scene, journal, Some(&fs::read(journal).unwrap()));
    assert_eq!(verdict_of(&output.json(), "SELF-HISTORY"), "valid");
}
