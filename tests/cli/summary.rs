//! How the commands present the verdicts of a valid run.

use std::fs;

use keyquake_test_support::Scene;
use keyquake_test_support::recorded::{run_id, unpack};
use serde_json::Value;

#[test]
fn check_of_a_valid_run_fits_on_one_screen() {
    let scene = Scene::new();
    unpack("valid-cutovers", &scene.dir.path().join("runs"));
    let text = scene.run(&["check", "latest"]).stdout;
    assert!(
        text.starts_with("VALID") && text.ends_with("\nvalid\n"),
        "{text}"
    );
    assert!(text.lines().count() <= 24, "{text}");
    assert!(
        text.lines().all(|line| line.chars().count() <= 80),
        "{text}"
    );
    assert!(text.contains("✓ Encryption      no plaintext"), "{text}");
}

#[test]
fn unexercised_invariant_is_never_shown_as_passed() {
    let scene = Scene::new();
    let run = unpack("valid", &scene.dir.path().join("runs"));
    let read = |path| fs::read_to_string(path).expect("a text file");
    let mut verdict: Value = serde_json::from_str(&read(run.join("verdict.json"))).expect("JSON");
    verdict["invariants"][0]["exercised"] = 0.into();
    verdict["invariants"][1]["exercised"] = 1234.into();
    fs::write(run.join("verdict.json"), verdict.to_string()).expect("the verdict is written");

    let details = scene.run(&["report", "latest"]).stdout;
    assert!(details.contains("– not exercised LIN"), "{details}");
    let report = read(run.join("report.html"));
    assert!(report.contains("8 passed, 1 not exercised"));
    assert_eq!(scene.run(&["serve", "--write", "site"]).code, 0);
    let served = format!("site/runs/{}/index.html", run_id(&run));
    for page in [report, read(scene.dir.path().join(served))] {
        assert_eq!(page.matches("–</span> not exercised").count(), 1);
        assert_eq!(page.matches("✓</span> valid").count(), 8);
        assert!(page.contains("1,234 events"));
    }

    let compared = scene.run(&["compare", "latest", "latest"]).stdout;
    assert!(compared.contains("LIN\tnot exercised"), "{compared}");
    let json = scene.run(&["compare", "latest", "latest", "--json"]).json();
    let facts = json[0]["facts"].as_array().expect("a list");
    let lin = facts
        .iter()
        .find(|fact| fact["name"] == "LIN")
        .expect("LIN");
    assert_eq!(lin["value"], "valid");
    assert_eq!(lin["exercised"], 0);
}
