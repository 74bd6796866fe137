//! The verdicts of earlier versions: their names, and `keyquake check --save`.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use keyquake_campaigns::findings::catch_up::WORK_DIR;
use keyquake_campaigns::findings::retention::Retention;
use keyquake_campaigns::findings::store::TrialStore;
use keyquake_test_support::{Scene, recorded};
use keyquake_trials::work_dir::WorkDir;
use keyquake_trials::{TrialNote, TrialOrigin};

/// The outage that is missing from the stored verdict of `two-outages`.
const HIDDEN: &str = "F-53hc";

#[test]
fn an_old_verdict_gets_its_names_when_it_is_read() {
    let scene = Scene::new();
    recorded::unpack("nats-restart", &scene.dir.path().join("runs"));
    let report = scene.run(&["report", "latest", "--json"]).json();
    let cause = &report["judgement"]["causes"][0];
    assert_eq!(
        cause["title"],
        "Node fails to start: Error decrypting our stream metafile: unable to recover keys"
    );
    let by_released_id = scene.run(&["findings", "show", "F-expk"]).stdout;
    assert!(
        by_released_id.starts_with(cause["id"].as_str().unwrap()),
        "{by_released_id}"
    );
}

#[test]
fn saving_updates_the_files_and_the_ledger_unless_a_campaign_is_running() {
    let scene = Scene::new();
    let results = scene.dir.path().join("runs");
    let run = recorded::unpack("two-outages", &results);
    let campaign = WorkDir::open(&results, WORK_DIR, "campaign").unwrap();
    TrialStore::open(&results, &campaign).unwrap();
    let shown = || {
        let [verdict, report, junit] = ["verdict.json", "report.html", "junit.xml"]
            .map(|file| fs::read_to_string(run.join(file)).unwrap());
        [verdict, report, junit, scene.run(&["findings"]).stdout].map(|text| text.contains(HIDDEN))
    };
    assert!(scene.run(&["check", "latest"]).stdout.contains(HIDDEN));
    assert_eq!(scene.run(&["check", "latest", "--save"]).code, 4);
    assert_eq!(shown(), [false; 4]);
    drop(campaign);
    assert_eq!(scene.run(&["check", "latest", "--save"]).code, 1);
    assert_eq!(shown(), [true; 4]);
}

#[test]
fn a_run_that_cannot_be_saved_is_unchanged_and_does_not_stop_the_others() {
    let scene = Scene::new();
    let runs = ["kek-in-log", "stale-read", "valid", "two-outages"]
        .map(|name| recorded::unpack(name, &scene.dir.path().join("runs")));
    let [damaged, unwritable, deleted, _] = &runs;
    fs::remove_file(damaged.join("logs/n1.log")).unwrap();
    fs::create_dir(unwritable.join("verdict.json.tmp")).unwrap();
    fs::remove_file(deleted.join("history.kqh")).unwrap();
    let files = || {
        [damaged, unwritable, deleted].map(|run| {
            ["verdict.json", "report.html"].map(|file| fs::read(run.join(file)).unwrap())
        })
    };
    let before = files();
    let mut args = vec!["check", "--save"];
    args.extend(runs.iter().map(|run| run.to_str().unwrap()));
    let saved = scene.run(&args);
    assert_eq!(saved.code, 4);
    for reason in [
        "logs/n1.log is missing",
        "verdict.json",
        "its data was deleted",
    ] {
        assert!(saved.stderr.contains(reason), "{}", saved.stderr);
    }
    assert!(files() == before);
    assert!(scene.run(&["findings"]).stdout.contains(HIDDEN));
}

#[test]
fn saving_keeps_the_findings_of_a_run_that_was_made_readable() {
    let scene = Scene::new();
    let run = recorded::unpack("kek-in-log", &scene.dir.path().join("runs"));
    fs::set_permissions(run.join("kek"), fs::Permissions::from_mode(0o644)).unwrap();
    assert_eq!(scene.run(&["check", "latest", "--save"]).code, 1);
    assert_eq!(
        scene.run(&["findings", "--json"]).json()[0]["severity"],
        "exposure"
    );
}

#[test]
fn a_campaign_deletes_only_the_data_of_trials() {
    let scene = Scene::new();
    let results = scene.dir.path().join("runs");
    let [by_hand, trial] = ["valid", "valid-cutovers"].map(|name| recorded::unpack(name, &results));
    TrialNote::default().write(&trial).unwrap();
    let campaign = WorkDir::open(&results, WORK_DIR, "campaign").unwrap();
    let retention = Retention {
        keep: 0,
        known: &Default::default(),
        by: TrialOrigin::Campaign,
        needed: [].into(),
    };
    let left = retention
        .apply(&mut TrialStore::open(&results, &campaign).unwrap())
        .unwrap()
        .unwrap();
    assert!(
        left.contains("never deleted: runs that you started ("),
        "{left}"
    );
    assert_eq!(
        [by_hand, trial].map(|run| run.join("history.kqh").exists()),
        [true, false]
    );
}

#[test]
fn accepting_a_finding_never_writes_into_the_existing_file() {
    let scene = Scene::new();
    recorded::unpack("stale-read", &scene.dir.path().join("runs"));
    let known = scene.file("known.toml", "format = 1\n");
    let before = scene.dir.path().join("before.toml");
    fs::hard_link(&known, &before).unwrap();
    assert_eq!(
        scene
            .run(&[
                "findings",
                "accept",
                "--all",
                "--reason=old",
                "--known",
                &known
            ])
            .code,
        0
    );
    assert!(fs::read_to_string(known).unwrap().contains("extent = "));
    assert_eq!(fs::read_to_string(before).unwrap(), "format = 1\n");
}
