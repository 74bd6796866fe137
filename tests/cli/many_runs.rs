//! Tests listing, filtering and deleting stored runs, their shell completion, and their terminal output.

use std::fs::{self, File};
use std::path::Path;

use jiff::{SignedDuration, Timestamp};
use keyquake_test_support::recorded::{run_id, unpack};
use keyquake_test_support::{CommandOutput, Scene, run_dirs};
use serde_json::Value;

/// Returns the output of a command on a terminal with 80 columns.
fn on_terminal(scene: &Scene, args: &[&str]) -> String {
    let mut command = scene.keyquake(args);
    command
        .env_remove("NO_COLOR")
        .env("CLICOLOR_FORCE", "1")
        .env("COLUMNS", "80");
    let output = CommandOutput::of(command.output().expect("keyquake starts"));
    println!("$ keyquake {}\n{}", args.join(" "), output.stdout);
    assert_eq!(output.stderr, "");
    output.stdout
}

/// Returns the shell completions for the last argument.
fn completed(scene: &Scene, args: &[&str]) -> Vec<String> {
    let mut command = scene.keyquake(&["--", "keyquake"]);
    command.args(args).env("KEYQUAKE_COMPLETE", "bash");
    command.env("_CLAP_COMPLETE_INDEX", args.len().to_string());
    let output = CommandOutput::of(command.output().expect("keyquake starts"));
    assert_eq!((output.code, output.stderr.as_str()), (0, ""));
    output.stdout.lines().map(str::to_owned).collect()
}

/// Changes the start time of a run, so that its age does not depend on the date of the recording.
fn set_age(run: &Path, age: SignedDuration) {
    let path = run.join("run.json");
    let mut info: Value =
        serde_json::from_slice(&fs::read(&path).expect("run.json")).expect("JSON");
    info["started"] = (Timestamp::now() - age).to_string().into();
    fs::write(path, info.to_string()).expect("run.json is written");
}

/// These checks share one test because they all need a run with a finding.
#[test]
fn filters_shows_completes_and_deletes_runs() {
    let scene = Scene::new();
    let run_dir = unpack("lost-increments", &scene.dir.path().join("runs"));
    let id = run_id(&run_dir);
    set_age(&run_dir, SignedDuration::from_hours(3));

    // Output on a terminal.
    let shown = on_terminal(&scene, &["report", &id]);
    assert!(
        shown.starts_with("\u{1b}[1;31mVIOLATED\u{1b}[0m  "),
        "{shown}"
    );
    assert!(shown.lines().count() < 24, "{shown}");
    let prose = shown
        .lines()
        .filter(|line| !line.contains("keyquake ") && !line.contains("report"));
    let plain = |line: &str| {
        line.replace("\u{1b}[1;31m", "")
            .replace("\u{1b}[1;32m", "")
            .replace("\u{1b}[2m", "")
            .replace("\u{1b}[0m", "")
    };
    for line in prose {
        assert!(plain(line).chars().count() <= 80, "{line}");
    }
    assert!(
        shown.contains(&format!("keyquake report {id} --details")),
        "{shown}"
    );
    let details = on_terminal(&scene, &["report", &id, "--details"]);
    // Only the `--details` output counts operations by outcome and lists each finding under its invariant.
    for part in ["420 operations (ok 420, fail 0, ", "-  nonlinearizable: "] {
        assert!(details.contains(part), "{part}: {details}");
        assert!(!shown.contains(part), "{part}: {shown}");
    }
    let listed = on_terminal(&scene, &["list"]);
    assert!(
        listed.contains("3h ago") && listed.contains("lost-increments"),
        "{listed}"
    );
    // Piped output keeps the plain format that scripts rely on.
    let plain = scene.run(&["list"]).stdout;
    assert_eq!(
        plain,
        format!("{id}  violated: OBJ   reference 6f, seeded bug lost-increments\n")
    );
    let finding = scene.run(&["findings", "--json"]).json()[0]["id"].clone();
    let finding = finding.as_str().expect("an id").to_owned();
    let because = [
        "findings",
        "accept",
        &finding,
        "--reason",
        "issue 123",
        "--until",
        "2999-01-01",
    ];
    assert_eq!(scene.run(&because).code, 0);
    let listed = on_terminal(&scene, &["findings"]);
    assert!(
        listed.contains("accepted: issue 123") && listed.contains("2999-01-01"),
        "{listed}"
    );

    // Filters.
    let ids = |more: &[&str]| {
        let args = [&["list", "--json"], more].concat();
        let runs = scene.run(&args).json();
        let runs = runs.as_array().expect("a list").clone();
        for run in &runs {
            assert!(run["bytes"].as_u64() > Some(1000) && run["took_s"].as_f64() > Some(5.0));
        }
        runs.len()
    };
    for (args, count) in [
        (&["--verdict", "violated,none", "--invariant", "obj"][..], 1),
        (
            &["--finding", &finding, "--release", "6F", "--since", "4h"],
            1,
        ),
        (&["--verdict", "valid"], 0),
        (&["--system", "redis"], 0),
        (&["--invariant", "LIN"], 0),
        (&["--before", "4h"], 0),
        (&["--before", "2h"], 1),
        (&["--since", "2h"], 0),
    ] {
        assert_eq!(ids(args), count, "{args:?}");
    }
    let wrong = scene.run(&["list", "--invariant", "ENC-OPNE"]);
    assert_eq!(wrong.code, 2);
    assert!(
        wrong.stderr.contains("did you mean `ENC-OPEN`?"),
        "{}",
        wrong.stderr
    );

    // Comparison of a run with itself.
    let compared = scene.run(&["compare", "latest", &id]).stdout;
    assert!(
        compared.contains("\nVerdicts\tOBJ\tviolated\tviolated\n"),
        "{compared}"
    );
    assert!(on_terminal(&scene, &["compare", "latest", &id]).contains("p50"));

    // Shell completion.
    let beginning = &id[..8];
    assert_eq!(completed(&scene, &["report", beginning]), [id.as_str()]);
    assert_eq!(completed(&scene, &["replay", "F-"]), [finding.as_str()]);
    assert_eq!(
        completed(&scene, &["run", "--bug", "stale-r"]),
        ["stale-read"]
    );
    assert_eq!(
        completed(&scene, &["run", "--faults", "kill,crash"]),
        ["kill,crash-loop"]
    );
    assert_eq!(completed(&scene, &["run", "--workload", "app"]), ["append"]);

    // Deletion skips runs that are still needed.
    let kept = scene.run(&["delete", "--before", "0s"]);
    assert!(
        kept.stdout
            .contains(&format!("kept: it is needed to reproduce {finding}")),
        "{}",
        kept.stdout
    );
    let refused = scene.run(&["delete", "latest"]);
    assert_eq!(refused.code, 2);
    assert!(
        refused.stderr.contains("--with-findings"),
        "{}",
        refused.stderr
    );
    assert_eq!(scene.run(&["delete"]).code, 2);
    let going_on = File::open(&run_dir).expect("the run directory");
    going_on.lock().expect("a lock");
    let refused = scene.run(&["delete", &id, "--with-findings"]);
    assert!(
        refused.stderr.contains("it is still in progress"),
        "{}",
        refused.stderr
    );
    // Unlock explicitly. Closing the file may not release the lock, because a child process that another test has just
    // forked can still have the same descriptor open.
    going_on.unlock().expect("the lock is released");
    let dry = scene.run(&["delete", &id, "--with-findings", "--dry-run"]);
    assert!(
        dry.stdout.contains("1 run would be deleted"),
        "{}",
        dry.stdout
    );
    assert!(run_dir.is_dir());
    let outside = scene.dir.path().join("notes");
    fs::create_dir(&outside).expect("a directory");
    fs::copy(run_dir.join("run.json"), outside.join("run.json")).expect("a copy");
    let elsewhere = scene.run(&["delete", "./notes", "--with-findings"]);
    assert_eq!(elsewhere.code, 2, "{}", elsewhere.stdout);
    assert!(outside.join("run.json").exists());
    let foreign = scene.dir.path().join("runs/notes");
    fs::create_dir(&foreign).expect("a directory");
    fs::write(foreign.join("run.json"), "{}").expect("an unrelated file");
    let kept = scene.run(&["delete", "--verdict", "none"]);
    assert!(kept.stdout.contains("notes  kept: "), "{}", kept.stdout);
    assert!(foreign.is_dir());
    let deleted = scene.run(&["delete", &id, "--with-findings", "--json"]);
    assert_eq!(deleted.json()["deleted"][0]["id"], id.as_str());
    assert_eq!(run_dirs(&scene.dir.path().join("runs")), [foreign]);
}
