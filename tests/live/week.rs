//! A week with a store that has bugs: they are found and shrunk, one is fixed, and it comes back.

use std::fs::{self, File};
use std::process::Stdio;
use std::time::Duration;

use keyquake_test_support::{CommandOutput, Scene, binary, leftovers};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::Value;

const LEAK: &str = "kek-in-log";
const OTHERS: &str = "--bug lost-increments --bug transfer-unchecked";
const CAMPAIGN: &str = r#"
format = 1
time = "5s"
binary = ["./store"]
known = "known-findings.toml"
on-new = 'echo "$KEYQUAKE_FINDING" >> notified'

[combine]
encryption = ["storage"]
faults = ["none"]
workload = ["counter", "bank"]
rate = [100]
"#;

/// Installs a build as `./store`, and as a copy with its own name.
fn install(scene: &Scene, name: &str, has_leak: bool) {
    let leak = if has_leak {
        format!("--bug {LEAK}")
    } else {
        String::new()
    };
    let script = format!(
        "#!/bin/sh\n# {name}\nexec '{}' \"$@\" {OTHERS} {leak}\n",
        binary().display()
    );
    for file in ["store", name] {
        scene.executable(file, &script);
    }
}

fn run(scene: &Scene, line: &str) -> CommandOutput {
    scene.run(&Vec::from_iter(line.split(' ')))
}

fn findings(scene: &Scene) -> Vec<Value> {
    let listed = scene
        .keyquake(&["findings", "--json"])
        .output()
        .expect("keyquake starts");
    serde_json::from_slice(&listed.stdout).expect("a list")
}

/// Runs a campaign until its findings satisfy `is_morning`, so that a slow host only takes longer. Returns its summary.
fn night(scene: &Scene, build: &str, is_morning: impl Fn(&[Value]) -> bool) -> String {
    let (log, summary) = (scene.file("night.log", ""), scene.file("night.md", ""));
    let mut command = scene.keyquake(&[
        "campaign",
        "nightly.toml",
        "--time",
        "20m",
        "--build-name",
        build,
    ]);
    let [stdout, stderr] =
        [&summary, &log].map(|path| Stdio::from(File::create(path).expect("a file")));
    let mut campaign = command
        .stdout(stdout)
        .stderr(stderr)
        .spawn()
        .expect("keyquake starts");
    while !is_morning(&findings(scene)) {
        let has_ended = campaign.try_wait().expect("a status").is_some();
        assert!(!has_ended, "{}", fs::read_to_string(&log).expect("a log"));
        std::thread::sleep(Duration::from_secs(2));
    }
    kill(Pid::from_raw(campaign.id() as i32), Signal::SIGINT).expect("the campaign is running");
    campaign.wait().expect("a status");
    fs::read_to_string(summary).expect("a summary")
}

fn investigation<'a>(all: &'a [Value], id: &str) -> &'a Value {
    &all.iter().find(|one| one["id"] == id).expect("the finding")["investigation"]
}

#[test]
fn a_bug_is_found_shrunk_fixed_and_caught_when_it_returns() {
    let scene = Scene::new();
    scene.file("nightly.toml", CAMPAIGN);

    install(&scene, "monday", true);
    let needs = |one: &Value| {
        one["investigation"]["reproducers"][0]["needs"]["text"]
            .as_str()
            .map(str::to_owned)
    };
    night(&scene, "monday", |all| {
        let texts = Vec::from_iter(all.iter().filter_map(needs));
        ["with keys; any workload", "counter", "bank"]
            .iter()
            .all(|part| texts.iter().any(|text| text.contains(part)))
    });
    let found = findings(&scene);
    let leak = found
        .iter()
        .find(|one| one["severity"] == "exposure")
        .expect("the leak");
    assert!(leak["group"].is_null(), "{leak:#}");
    let id = leak["id"].as_str().expect("an ID");
    let notified = || {
        fs::read_to_string(scene.dir.path().join("notified"))
            .expect("notifications")
            .matches(id)
            .count()
    };
    assert_eq!(notified(), 1);
    assert_eq!(
        run(&scene, &format!("findings accept {id} --reason issue-1")).code,
        0
    );

    install(&scene, "tuesday", false);
    let proof = run(
        &scene,
        &format!("replay {id} --binary ./tuesday --previous-binary ./monday"),
    );
    assert_eq!(proof.code, 0);
    assert!(
        proof
            .stdout
            .contains(&format!("valid: {id} is gone, and nothing is new"))
    );
    assert!(proof.stdout.contains("## Related plans"));
    assert!(investigation(&findings(&scene), id)["fix"].is_null());

    let summary = night(&scene, "tuesday", |all| {
        !investigation(all, id)["fix"].is_null()
    });
    assert!(
        summary.contains("## Fixed") && summary.contains("fixed in tuesday"),
        "{summary}"
    );
    let fixed = findings(&scene)
        .into_iter()
        .filter(|one| !one["investigation"]["fix"].is_null());
    assert_eq!(fixed.count(), 1);

    // The last release has the bug too, so only the fix makes it a regression.
    install(&scene, "thursday", true);
    scene.file("gate.toml", "format = 1\nknown = 'known-findings.toml'\n");
    let gate = run(
        &scene,
        "gate gate.toml --binary ./thursday --previous-binary ./monday --json",
    );
    assert_eq!(gate.code, 1);
    let problem = &gate.json()["problems"][0];
    assert_eq!(
        (&problem["kind"], &problem["name"]),
        (&"regression".into(), &id.into())
    );

    let summary = night(&scene, "thursday", |all| {
        !investigation(all, id)["fix"]["returned"].is_null()
    });
    let first = summary.split("\n## ").nth(1).expect("a section");
    assert!(
        first.starts_with("Regressions") && first.contains(id),
        "{summary}"
    );
    let listed = run(&scene, "findings").stdout;
    let line = listed.lines().next().expect("a finding");
    assert!(
        line.starts_with(id) && line.contains("regression: fixed in tuesday, back in thursday"),
        "{listed}"
    );
    assert_eq!(notified(), 2);
    assert!(leftovers(scene.dir.path()).is_empty());
}
