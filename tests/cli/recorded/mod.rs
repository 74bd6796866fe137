//! Snapshots of the verdicts, findings and pages that keyquake derives from the runs in `tests/recorded`.

mod facts;
mod json;
mod text;

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use expect_test::expect_file;
use keyquake_test_support::{Scene, recorded, verdict_of};
use serde_json::Value;

use self::json::{items, string};

/// The recordings that also have snapshots of their report and their web pages.
const WITH_PAGES: [&str; 7] = [
    "inconclusive",
    "lost-commit-aborted",
    "snapshot-not-synced",
    "stale-read-paused",
    "valid",
    "valid-cutovers",
    "valid-halt",
];

/// The recordings whose stored AVAIL verdict came from the detectors of an earlier version. Those reported only the
/// first outage, chose other operations as examples, and gave no valid verdict on object workloads.
const EARLIER_AVAIL: [&str; 4] = [
    "lost-commit-aborted",
    "lost-increments",
    "node-exits",
    "two-outages",
];

/// Defines one test per recording. The recording's name is the test's name with hyphens instead of underscores.
macro_rules! recordings {
    ($($test:ident),* $(,)?) => {
        const TESTS: &[&str] = &[$(stringify!($test)),*];
        $(
            #[test]
            fn $test() {
                check_recording(&stringify!($test).replace('_', "-"));
            }
        )*
    };
}

recordings![
    cleartext_values,
    cleartext_values_rotate_raft,
    drops_writes_from_6d,
    epoch_not_synced,
    guard_skips_kek,
    inconclusive,
    kek_in_log,
    kek_in_only_log,
    late_local_read,
    log_dir_not_synced,
    lost_commit_aborted,
    lost_increments,
    nats_restart,
    node_aborts,
    node_exits,
    nonce_of_another,
    reads_by_wall_clock,
    removed_member_counts,
    sidecar_late,
    snapshot_not_synced,
    stale_read,
    stale_read_paused,
    two_outages,
    valid,
    valid_cutovers,
    valid_encrypted,
    valid_etcd,
    valid_etcd_revisions,
    valid_halt,
    valid_kms_outage,
    valid_objects,
    valid_packed,
    valid_partition,
    valid_rejected_steps,
    writes_wait_for_slowest,
];

#[test]
fn every_recording_has_a_test() {
    let tested: Vec<_> = TESTS.iter().map(|test| test.replace('_', "-")).collect();
    assert_eq!(tested, recorded::names());
    for name in WITH_PAGES {
        assert!(
            tested.iter().any(|test| test == name),
            "{name} is not recorded"
        );
    }
}

#[test]
fn findings_are_grouped_across_runs() {
    let scene = Scene::new();
    let runs: Vec<_> = recorded::names()
        .into_iter()
        .map(|name| (recorded::run_id(&unpack(&scene, &name)), name))
        .collect();
    let mut grouping = facts::of_findings(&findings(&scene));
    for (id, name) in &runs {
        grouping = grouping.replace(id, name);
    }
    assert_snapshot("all-runs.facts.txt", &grouping);
}

/// Both runs were recorded on a saturated host, which makes their unavailability inconclusive.
#[test]
fn unavailability_is_a_violation_unless_the_host_was_busy() {
    for name in ["removed-member-counts", "writes-wait-for-slowest"] {
        let scene = Scene::new();
        let run = unpack(&scene, name);
        assert_eq!(verdict_of(&read_verdict(&run), "AVAIL"), "inconclusive");

        let path = run.join("evidence/evidence.json");
        let mut evidence: Value =
            serde_json::from_slice(&fs::read(&path).expect("evidence")).expect("JSON");
        for periods in ["starved", "busy"] {
            evidence["machine"][periods] = Value::Array(Vec::new());
        }
        fs::write(path, evidence.to_string()).expect("the evidence is written");

        let result = recompute(&scene, &run);
        assert_eq!(verdict_of(&result.verdict, "AVAIL"), "violated");
        let variant = format!("{name}.idle");
        result.assert_facts(&variant);
        result.assert_messages(&scene, &variant);
    }
}

fn check_recording(name: &str) {
    let scene = Scene::new();
    let run = unpack(&scene, name);
    let stored = read_verdict(&run);
    let mut stored_verdict = comparable(name, &stored);
    if name == "valid-cutovers" {
        // The version that recorded this run did not check ENC-ROTATE for rotations whose log entries had been
        // compacted.
        stored_verdict = stored_verdict.replace("ENC-RETIRE ", "ENC-ROTATE valid\nENC-RETIRE ");
    }
    // The version that recorded this run did not check the final balances.
    let has_lost_money = name == "lost-commit-aborted";
    if has_lost_money {
        let lost = r#"lost file="histories/0.jsonl" history="histories/0.jsonl" ops=[299]"#;
        stored_verdict = stored_verdict.replace("OBJ valid", &format!("OBJ violated\n  {lost}"));
    }
    let stored_findings = facts::of_findings(&findings(&scene));
    let stored_certificates = verify(&scene, &run);

    let result = recompute(&scene, &run);

    result.assert_facts(name);
    // Also compare with the results that are stored in the recording, so that updating the snapshots cannot hide a
    // changed verdict.
    let known = without_hidden_anomalies(&result.verdict, &stored);
    assert_eq!(comparable(name, &known), stored_verdict);
    for invariant in items(&result.verdict["invariants"]) {
        assert!(invariant["exercised"].is_u64(), "no count: {invariant}");
    }
    let current_findings = facts::of_findings(&result.findings);
    if EARLIER_AVAIL.contains(&name) || has_lost_money || known != result.verdict {
        for id in stored_findings
            .lines()
            .filter(|line| line.starts_with("F-"))
        {
            assert!(current_findings.contains(id), "{id} is missing");
        }
    } else {
        assert_eq!(current_findings, stored_findings);
    }
    assert_eq!(result.certificates, stored_certificates);
    assert_same_names(&run, &result);

    result.assert_messages(&scene, name);
    if WITH_PAGES.contains(&name) {
        let report = text::of_page(&run.join("report.html"));
        assert_text(&scene, &format!("{name}.report.txt"), &report);
        let pages = site_text(&scene, &run, &result.findings);
        assert_text(&scene, &format!("{name}.pages.txt"), &pages);
    }
}

/// Asserts that every output of a run names its findings as `keyquake findings` does.
fn assert_same_names(run: &Path, result: &Recomputed) {
    let names = |all: &Value| {
        let name =
            |one: &Value| ["id", "title", "severity"].map(|field| string(&one[field]).to_owned());
        BTreeSet::from_iter(items(all).iter().map(name))
    };
    let listed = names(&result.findings);
    assert_eq!(names(&result.verdict["causes"]), listed);
    let files =
        ["report.html", "junit.xml"].map(|file| fs::read_to_string(run.join(file)).expect(file));
    for [id, title, _] in listed {
        assert!(result.summary.contains(&format!("{id}: {title} (")), "{id}");
        assert!(files.iter().all(|text| text.contains(&id)), "{id}");
    }
}

/// Returns the facts of a verdict without its `causes`. In the version that made the recordings, `causes` grouped
/// violations differently than `keyquake findings` does.
fn comparable(name: &str, verdict: &Value) -> String {
    let mut verdict = verdict.clone();
    verdict["causes"] = Value::Array(Vec::new());
    if EARLIER_AVAIL.contains(&name) {
        let invariants = verdict["invariants"].as_array_mut().expect("invariants");
        invariants.retain(|one| one["id"] != "AVAIL" || one["verdict"] != "valid");
        for one in invariants.iter_mut().filter(|one| one["id"] == "AVAIL") {
            one["findings"] = Value::Null;
        }
    }
    facts::of_verdict(&verdict)
}

/// Removes the LIN and SSER findings that the stored verdict lacks. Earlier versions stopped at the first violation of a
/// register, and at the first cycle of each kind.
fn without_hidden_anomalies(verdict: &Value, stored: &Value) -> Value {
    let mut verdict = verdict.clone();
    for one in verdict["invariants"].as_array_mut().expect("invariants") {
        let old = items(&stored["invariants"])
            .iter()
            .find(|old| old["id"] == one["id"]);
        if let Some(old) = old.filter(|old| old["id"] == "LIN" || old["id"] == "SSER") {
            one["findings"]
                .as_array_mut()
                .expect("findings")
                .retain(|new| {
                    items(&old["findings"])
                        .iter()
                        .any(|old| old["ops"] == new["ops"] && old["anomaly"] == new["anomaly"])
                });
        }
    }
    verdict
}

/// The results that the binary under test derives from a run.
struct Recomputed {
    exit_code: i32,
    verdict: Value,
    findings: Value,
    certificates: String,
    summary: String,
}

/// Rechecks the only run in the test directory.
fn recompute(scene: &Scene, run: &Path) -> Recomputed {
    // `findings` and `serve` read the stored verdict, so replace it with the one that `report` computes.
    remove_derived_files(run);
    let checked = scene.run(&["check", "latest", "--json"]);
    let verdict = checked.json();
    let reported = scene.run(&["report", "latest"]);
    assert_eq!(reported.code, checked.code);
    assert_eq!(
        facts::of_verdict(&read_verdict(run)),
        facts::of_verdict(&verdict)
    );
    Recomputed {
        exit_code: checked.code,
        verdict,
        findings: findings(scene),
        certificates: verify(scene, run),
        summary: reported.stdout,
    }
}

impl Recomputed {
    fn assert_facts(&self, name: &str) {
        let facts = format!(
            "exit code {}\n{}\n# Certificates\n{}\n# Findings\n{}",
            self.exit_code,
            facts::of_verdict(&self.verdict),
            self.certificates,
            facts::of_findings(&self.findings)
        );
        assert_snapshot(&format!("{name}.facts.txt"), &facts);
    }

    fn assert_messages(&self, scene: &Scene, name: &str) {
        let details = text::of_verdict(&self.verdict, &self.findings);
        let messages = format!("# Summary\n{}\n{details}", self.summary);
        assert_text(scene, &format!("{name}.messages.txt"), &messages);
    }
}

fn unpack(scene: &Scene, name: &str) -> PathBuf {
    recorded::unpack(name, &scene.dir.path().join("runs"))
}

fn read_verdict(run: &Path) -> Value {
    let bytes = fs::read(run.join("verdict.json")).expect("a stored verdict");
    serde_json::from_slice(&bytes).expect("the verdict is JSON")
}

fn findings(scene: &Scene) -> Value {
    let output = scene.run(&["findings", "--json"]);
    assert_eq!((output.code, output.stderr.as_str()), (0, ""));
    output.json()
}

/// Verifies the certificates of a run, and returns what they prove.
fn verify(scene: &Scene, run: &Path) -> String {
    let output = scene.run(&["verify", "latest", "--json"]);
    // Only registers and lists have certificates.
    if !run.join("certificates").exists() {
        assert_eq!(output.code, 2);
        return String::new();
    }
    assert_eq!(output.code, 0, "the certificates hold");
    facts::of_certificates(&output.json())
}

fn remove_derived_files(run: &Path) {
    for file in ["verdict.json", "audit.json", "report.html", "junit.xml"] {
        if run.join(file).exists() {
            fs::remove_file(run.join(file)).expect("the file is deleted");
        }
    }
    if run.join("certificates").exists() {
        fs::remove_dir_all(run.join("certificates")).expect("the certificates are deleted");
    }
}

/// Returns the text of the web pages for a test directory that contains one run.
fn site_text(scene: &Scene, run: &Path, findings: &Value) -> String {
    assert_eq!(scene.run(&["serve", "--write", "site"]).code, 0);
    let mut pages = vec![
        "index.html".to_owned(),
        "runs.html".to_owned(),
        format!("runs/{}/index.html", recorded::run_id(run)),
    ];
    for finding in items(findings) {
        pages.push(format!("findings/{}.html", string(&finding["id"])));
    }
    let site = scene.dir.path().join("site");
    let texts: Vec<_> = pages
        .iter()
        .map(|page| format!("# {page}\n{}", text::of_page(&site.join(page))))
        .collect();
    texts.join("\n")
}

/// Compares text with its snapshot, after replacing the test directory's path with `$TMP`.
fn assert_text(scene: &Scene, file: &str, actual: &str) {
    let path = scene.dir.path().to_str().expect("a UTF-8 path");
    assert_snapshot(file, &actual.replace(path, "$TMP"));
}

fn assert_snapshot(file: &str, actual: &str) {
    expect_file![recorded::directory().join("snapshots").join(file)].assert_eq(actual);
}
