//! Campaigns on many machines: their results meet in a share, and `keyquake merge` joins them.

use std::fs;
use std::path::{Path, PathBuf};

use serde_json::{Value, json};

use keyquake_test_support::{Scene, run_folders};

const CAMPAIGN: &str = r#"
format = 1
time = "6s"
share = "share"

[combine]
encryption = ["storage"]
faults = ["none"]
bug = ["kek-in-log"]
"#;

/// A session that ended without a trial.
fn session(share: &Path, job: &str, shard: &str, change: &Value) -> PathBuf {
    let number = shard.split('/').next().expect("a number");
    let folder = share.join(format!("jobs/{job}/{number}"));
    fs::create_dir_all(&folder).expect("a folder in the share");
    let mut session = json!({
        "format": 1,
        "mark": number,
        "job": job,
        "shard": shard,
        "campaign": "nightly",
        "system": "reference",
        "command": "keyquake campaign nightly.toml",
        "began": "2026-12-01T22:00:00Z",
        "seen": "2026-12-02T06:00:00Z",
        "is_done": true,
        "keep": 1_000_000,
    });
    let fields = change.as_object().expect("fields").clone();
    session.as_object_mut().expect("fields").extend(fields);
    fs::write(folder.join("session.json"), session.to_string()).expect("a file in the share");
    folder
}

/// All files below a folder with their contents.
fn contents(folder: &Path) -> Vec<(PathBuf, Vec<u8>)> {
    let mut files = Vec::new();
    let mut folders = vec![folder.to_owned()];
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(folder).expect("a folder").flatten() {
            match entry.path() {
                path if path.is_dir() => folders.push(path),
                path => files.push((path.clone(), fs::read(path).expect("a file"))),
            }
        }
    }
    files.sort();
    files
}

#[test]
fn a_shard_leaves_its_results_and_another_machine_merges_them() {
    let scene = Scene::new();
    scene.file("nightly.toml", CAMPAIGN);
    // As Slurm says it of an array of two.
    let shard = scene
        .keyquake(&[
            "campaign",
            "nightly.toml",
            "--time",
            "22s",
            "--side-by-side",
            "1",
        ])
        .env("SLURM_ARRAY_TASK_ID", "1")
        .env("SLURM_ARRAY_TASK_COUNT", "2")
        .env("SLURM_ARRAY_TASK_MIN", "0")
        .env("SLURM_ARRAY_JOB_ID", "77")
        .output()
        .expect("keyquake starts");
    let said = String::from_utf8_lossy(&shard.stderr);
    assert_eq!(shard.status.code(), Some(1), "{said}");
    assert!(
        said.contains("shard 1/2 (by SLURM_ARRAY_TASK_ID) of job nightly-77"),
        "{said}"
    );

    let merge = ["merge", "share", "--results", "merged", "--json"];
    let merged = scene.say(&merge);
    assert_eq!(merged.code, 1, "{}", merged.stderr);
    let report = merged.json();
    let job = &report["jobs"][0];
    assert_eq!(job["trials"]["all"], 1, "{job}");
    assert_eq!(job["lacks"][0], "1 of 2 shards never began (2)");
    assert_eq!(job["shards"][0]["state"], "done");

    // The finding, and the run that shows it, are there as on the machine that ran it.
    let own = run_folders(&scene.dir.path().join("runs")).remove(0);
    let fetched = run_folders(&scene.dir.path().join("merged")).remove(0);
    assert_eq!(own.file_name(), fetched.file_name());
    let history = |run: &Path| fs::read(run.join("history.kqh")).expect("a history");
    assert_eq!(history(&own), history(&fetched));
    let findings = |results: &str| {
        scene
            .say(&["findings", "--json", "--results", results])
            .json()
    };
    assert_eq!(findings("merged")[0]["id"], findings("runs")[0]["id"]);

    let id = findings("merged")[0]["id"].clone();
    let id = id.as_str().expect("a name");
    let replay = scene.say(&["replay", id, "--times", "1", "--results", "merged"]);
    assert_eq!(replay.code, 0, "{}", replay.stderr);

    // A second merge changes nothing.
    let pages = scene.dir.path().join("merged/campaigns");
    let before = contents(&pages);
    assert_eq!(scene.say(&merge).json(), report);
    assert_eq!(contents(&pages), before);
}

#[test]
fn what_is_missing_keeps_a_job_from_being_valid() {
    let scene = Scene::new();
    let share = scene.dir.path().join("share");
    fs::create_dir(&share).expect("a share");
    let merge = || {
        let merged = scene.say(&["merge", "share", "--json"]);
        let lacks = merged.json()["jobs"][0]["lacks"].clone();
        let lacks = lacks.as_array().cloned().unwrap_or_default();
        let lacks = lacks
            .iter()
            .map(|one| one.as_str().expect("a text").to_owned());
        (merged.code, lacks.collect::<Vec<_>>().join("\n"))
    };
    session(&share, "night", "1/3", &json!({}));
    let dead = session(
        &share,
        "night",
        "2/3",
        &json!({"is_done": false, "trials": 2}),
    );
    let (code, lacks) = merge();
    assert_eq!(code, 3);
    for part in [
        "1 of 3 shards died: run them again as parts of this job (2)",
        "1 of 3 shards never began (3)",
        "2 of 2 trials of shard 2/3 are not in the share any more",
    ] {
        assert!(lacks.contains(part), "{part} is not in {lacks}");
    }
    // Damage is told, and files of others are left alone.
    fs::write(dead.join("trials-0001.json.zst"), "damaged").expect("a file");
    fs::write(share.join("jobs/night/notes.txt"), "ours").expect("a file");
    let (code, lacks) = merge();
    assert_eq!(code, 3);
    assert!(
        lacks.contains("trials-0001.json.zst can't be read: it is damaged"),
        "{lacks}"
    );
    assert!(!lacks.contains("notes.txt"), "{lacks}");
}

#[test]
fn a_share_or_shard_that_can_t_be_is_refused() {
    let scene = Scene::new();
    let file = scene.file("nightly.toml", CAMPAIGN);
    let campaign = |more: &[&str]| scene.say(&[&["campaign", &file], more].concat());
    for (words, why) in [
        (&["--shard", "4/3"][..], "more than the number of shards"),
        (&["--share", "/none/such/folder"], "there is no folder"),
        (&["--job", "a/b"], "letters, digits"),
    ] {
        let said = campaign(words);
        assert_eq!(said.code, 2, "{}", said.stderr);
        assert!(said.stderr.contains(why), "{why}: {}", said.stderr);
    }
    fs::create_dir(scene.dir.path().join("empty")).expect("a folder");
    let said = scene.say(&["merge", "empty"]);
    assert_eq!(said.code, 2, "{}", said.stderr);
    assert!(
        said.stderr.contains("no machine has left results"),
        "{}",
        said.stderr
    );
}
