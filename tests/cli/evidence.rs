//! The evidence that recorded runs collected: how it is reported, and what happens when it is missing.

use std::fs;

use keyquake_test_support::recorded::unpack;
use keyquake_test_support::{Scene, verdict_of};

#[test]
fn reports_show_the_evidence() {
    let scene = Scene::new();
    let run = unpack("valid-encrypted", &scene.dir.path().join("runs"));
    for file in ["report.html", "junit.xml"] {
        fs::remove_file(run.join(file)).expect("the recorded report is deleted");
    }
    assert_eq!(scene.run(&["report", "latest"]).code, 0);
    let page = fs::read_to_string(run.join("report.html")).expect("a report");
    for text in [
        "n1 storage, ",
        "ENC-REGISTRY",
        "while its files were copied (after fault",
    ] {
        assert!(page.contains(text), "{text} is missing");
    }
    let junit = fs::read_to_string(run.join("junit.xml")).expect("a JUnit file");
    assert!(junit.contains("ENC-RETIRE"));
}

#[test]
fn a_run_without_its_disks_is_inconclusive() {
    let scene = Scene::new();
    let run = unpack("valid-encrypted", &scene.dir.path().join("runs"));
    fs::remove_dir_all(run.join("nodes")).expect("the disks are deleted");
    let checked = scene.run(&["check", "latest", "--json"]);
    assert_eq!(checked.code, 3);
    assert_eq!(verdict_of(&checked.json(), "SELF-NONEMPTY"), "inconclusive");
}
