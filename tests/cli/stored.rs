//! Tests `list`, `check`, `verify` and `report` on stored runs.

use std::fs::File;
use std::os::unix::fs::symlink;

use elle_rs::history::file::Writer;
use elle_rs::history::{Event, FaultEvent, FaultStep};

use keyquake_test_support::recorded::{run_id, unpack};
use keyquake_test_support::{Scene, anomalies_of, verdict_of};

#[test]
fn a_stored_run_is_listed_checked_and_reported_again() {
    let scene = Scene::new();
    let run_dir = unpack("valid", &scene.dir.path().join("runs"));
    let id = run_id(&run_dir);

    let list = scene.run(&["list", "--json"]);
    assert_eq!(list.json()[0]["id"], id.as_str());
    assert!(scene.run(&["list"]).stdout.contains("valid"));

    let nowhere = scene.run(&["check", "20010101T000000Z-s1"]);
    assert_eq!(nowhere.code, 2);
    assert!(
        nowhere.stderr.contains("no such run") && nowhere.stderr.contains(&id),
        "{}",
        nowhere.stderr
    );

    let history = run_dir.join("history.kqh");
    let before = std::fs::read(run_dir.join("verdict.json")).expect("a verdict");
    for subject in [
        id.as_str(),
        "latest",
        run_dir.to_str().expect("UTF-8"),
        history.to_str().expect("UTF-8"),
    ] {
        let output = scene.run(&["check", subject, "--json"]);
        assert_eq!(
            (output.code, output.json()["verdict"].as_str()),
            (0, Some("valid")),
            "{subject}"
        );
    }
    assert_eq!(
        std::fs::read(run_dir.join("verdict.json")).expect("a verdict"),
        before,
        "check writes nothing"
    );

    let verified = scene.run(&["verify", &id, "--json"]);
    assert_eq!(verified.code, 0, "{}{}", verified.stdout, verified.stderr);
    for (index, invariant) in ["LIN", "SSER"].into_iter().enumerate() {
        let certificate = &verified.json()["certificates"][index];
        assert_eq!(certificate["invariant"], invariant);
        assert_eq!(certificate["holds"], true, "{certificate}");
        assert_eq!(certificate["verdict"], "valid");
    }
    let certificates = run_dir.join("certificates");
    let order = std::fs::read_to_string(certificates.join("LIN.json")).expect("a certificate");
    let other = order.replacen("\"witness\":[", "\"witness\":[1,", 1);
    std::fs::write(certificates.join("LIN.json"), other).expect("the certificate is modified");
    let refuted = scene.run(&["verify", "latest"]);
    assert_eq!(refuted.code, 1, "{}", refuted.stdout);
    assert!(
        refuted
            .stdout
            .contains("LIN (Linearizability): the certificate does not hold")
    );
    std::fs::remove_dir_all(&certificates).expect("the certificates are deleted");
    let missing = scene.run(&["verify", "latest"]);
    assert_eq!(missing.code, 2, "{}", missing.stdout);
    assert!(
        missing.stderr.contains("keyquake report"),
        "{}",
        missing.stderr
    );

    // Without certificates, `report` checks the run again. With them, it uses the stored verdict.
    let page = run_dir.join("report.html");
    std::fs::remove_file(&page).expect("the report is deleted");
    assert_eq!(scene.run(&["report", &id]).code, 0);
    assert_eq!(scene.run(&["verify", &id]).code, 0);
    let first = std::fs::read_to_string(&page).expect("a report");
    std::fs::remove_file(&page).expect("the report is deleted");
    assert_eq!(scene.run(&["report", &id]).code, 0);
    assert_eq!(
        std::fs::read_to_string(&page).expect("a report"),
        first,
        "the same history produces the same page"
    );

    // If the disk is full, `report` still prints the path of the existing, outdated page.
    std::fs::write(&page, "an older page").expect("a page");
    let full = run_dir.join("report.html.tmp");
    symlink("/dev/full", &full).expect("a link");
    let output = scene.run(&["report", "latest"]);
    assert_eq!(output.code, 0, "{}", output.stderr);
    assert!(output.stdout.contains("report.html"), "{}", output.stdout);
    assert!(output.stderr.contains("No space left"), "{}", output.stderr);

    // When a campaign exceeds its `keep` limit, it deletes all files of a run except the verdict and the report page.
    std::fs::remove_dir_all(&certificates).expect("the certificates are deleted");
    std::fs::remove_file(&history).expect("the history is deleted");
    let output = scene.run(&["report", "latest"]);
    assert_eq!(output.code, 0, "{}", output.stderr);
    assert!(output.stdout.starts_with("VALID"), "{}", output.stdout);
    assert!(output.stdout.contains("report.html"), "{}", output.stdout);
    for command in ["check", "verify"] {
        let output = scene.run(&[command, "latest"]);
        assert_eq!(output.code, 2);
        assert!(
            output.stderr.contains("data was removed"),
            "{}",
            output.stderr
        );
    }
}

#[test]
fn a_report_shows_and_counts_the_operations_on_objects() {
    let scene = Scene::new();
    let run_dir = unpack("lost-increments", &scene.dir.path().join("runs"));
    std::fs::remove_file(run_dir.join("report.html")).expect("the recorded report is deleted");
    let run = scene.run(&["report", "latest"]);
    assert_eq!(run.code, 1, "{}", run.stdout);
    let page = std::fs::read_to_string(run_dir.join("report.html")).expect("a report");
    let (_, count) = run.stdout.split_once("VIOLATED  ").expect("a headline");
    let (count, _) = count.split_once(" operation").expect("a number");
    assert!(page.contains(&format!("<dt>Operations</dt><dd>{count}<small>")));
    assert!(page.contains("Operations involved, in histories/0.jsonl"));
    assert!(!page.contains("missing from histories/0.jsonl"));
    for text in [run.stdout.as_str(), &page, &scene.run(&["list"]).stdout] {
        assert!(text.contains("seeded bug lost-increments"), "{text}");
    }
}

#[test]
fn missing_results_directory_is_an_error_only_if_explicit() {
    let scene = Scene::new();
    assert_eq!(scene.run(&["list"]).code, 0);
    let output = scene.run(&["list", "--results", "nowhere"]);
    assert_eq!((output.code, output.stdout.as_str()), (2, ""));
    assert!(
        output
            .stderr
            .contains("the directory nowhere does not exist"),
        "{}",
        output.stderr
    );
}

#[test]
fn unavailable_node_after_a_full_disk_is_a_failed_restart() {
    let scene = Scene::new();
    let file = scene.file("h.kqh", "");
    let mut writer = Writer::new(File::create(&file).unwrap()).unwrap();
    let steps = [
        FaultStep::Armed,
        FaultStep::Effective,
        FaultStep::HealFailed,
    ];
    for (index, step) in (0..).zip(steps) {
        let fault = FaultEvent {
            index,
            time_ns: index,
            fault: 0,
            name: "full-disk".to_owned(),
            nodes: vec![0],
            step,
            evidence: "n1 was started again, but doesn't serve".to_owned(),
        };
        writer.append(&Event::Fault(fault)).unwrap();
    }
    writer.finish().unwrap();
    let output = scene.run(&["check", &file, "--json"]);
    assert_eq!(output.code, 1);
    let found = anomalies_of(&output.json(), "ROL-RESTART");
    assert_eq!(found, ["failed-restart"]);
}

#[test]
fn a_stored_run_with_few_writes_is_inconclusive_if_its_load_backed_off() {
    let scene = Scene::new();
    let path = unpack("valid-packed", &scene.dir.path().join("runs")).join("run.json");
    assert_eq!(scene.run(&["check", "latest"]).code, 0);

    let mut info: serde_json::Value =
        serde_json::from_slice(&std::fs::read(&path).unwrap()).unwrap();
    info["backoff"] = serde_json::json!([
        { "from_ms": 1_000, "until_ms": 3_000, "sent": 100, "skipped": 5_000 }
    ]);
    std::fs::write(&path, info.to_string()).unwrap();
    let output = scene.run(&["check", "latest", "--json"]);
    assert_eq!(verdict_of(&output.json(), "SELF-NONEMPTY"), "inconclusive");
    let reason = "backed off by 5,000 operations";
    assert!(output.stdout.contains(reason), "{}", output.stdout);
}

#[test]
fn lists_faults_bugs_and_invariants() {
    let scene = Scene::new();
    for (command, expected) in [
        ("faults", "partition-halves"),
        ("bugs", "stale-read"),
        ("invariants", "SELF-NONEMPTY"),
    ] {
        let text = scene.run(&[command]);
        let json = scene.run(&[command, "--json"]);
        assert!(
            text.code == 0 && text.stdout.contains(expected),
            "{command}"
        );
        assert!(
            json.code == 0 && json.json().as_array().is_some_and(|list| !list.is_empty()),
            "{command}"
        );
    }
}
