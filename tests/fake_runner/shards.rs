//! Jobs with several shards, and shards that must run again. As long as a shard's results are missing from the job, the
//! shard exits with code 4 so that a job scheduler restarts it.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use keyquake_test_support::CommandOutput;
use nix::sys::signal::Signal;
use serde_json::{Value, json};

use crate::end_to_end::gate::add_plan;
use crate::end_to_end::repeat::{PLAN, store_finding};
use crate::end_to_end::{Cli, array, assert_contains, string};
use crate::fake_cli::FakeCli;

pub fn shards_of_a_replay_have_one_rate(cli: &FakeCli) {
    let id = store_finding(cli);
    let run_shard = |shard: &str, results: &str| {
        cli.run(&format!(
            "replay {id} --times 3 --shard {shard} --share share --job rate --results {results} --json"
        ))
    };
    let merge = || cli.run("merge share --job rate --json");

    let first = run_shard("1/2", "runs");
    assert_eq!(first.code, 0);
    assert_contains(
        &first.stderr,
        "shard 1/2 (from --shard) of job rate: read 0 trials",
    );
    assert_eq!(first.json()["trials"], 2);
    assert_eq!(first.json()["verdict"], Value::Null);
    let partial = merge();
    assert_eq!(partial.code, 3);
    assert!(string(&partial.json()["lacks"][0]).starts_with("1 of 2 shards never started (2)"));

    // The results directory `other` simulates a host that does not have the run in which the finding occurred.
    let other = run_shard("2/2", "other");
    assert_eq!(other.code, 2);
    assert_contains(&other.stderr, "keyquake findings pin");

    assert_eq!(run_shard("0/2", "runs").json()["part"]["shard"], "2/2");
    let complete = merge();
    assert_eq!(complete.code, 0);
    let rate = complete.json();
    assert!(rate["shown"] == 3 && rate["trials"] == 3, "{rate}");
    let unsharded = cli.run(&format!("replay {id} --times 1 --json")).json();
    let fields =
        |rate: &Value| Vec::from_iter(rate.as_object().expect("an object").keys().cloned());
    assert_eq!(fields(&rate), fields(&unsharded));
    assert_contains(
        &cli.run("merge share --job rate").stdout,
        "reproduced in 3 of 3 trials",
    );

    // Finished trials do not run again, and are counted only once.
    let start = cli.time();
    let again = run_shard("1/2", "runs");
    assert_contains(&again.stderr, "of job rate: read 2 trials");
    assert_eq!(cli.time().duration_since(start).as_secs(), 0);
    assert_eq!(merge().json(), rate);

    // The reproduction rate in the pinned plan includes both the sharded job's trials and the unsharded replay.
    assert_eq!(cli.run(&format!("findings pin {id} kept.toml")).code, 0);
    assert_contains(&cli.read("kept.toml"), "shown = 4\ntrials = 4\n");
}

/// Writes the session file of a shard that uploaded no trials, and returns its directory.
fn write_session(cli: &FakeCli, shard: u32, is_done: bool, trials: u32) -> PathBuf {
    let directory = cli.path(&format!("share/jobs/night/{shard}"));
    fs::create_dir_all(&directory).expect("a directory in the share");
    let session = json!({
        "format": 1,
        "mark": shard.to_string(),
        "job": "night",
        "shard": format!("{shard}/3"),
        "campaign": "nightly",
        "system": "reference",
        "command": "keyquake campaign nightly.toml",
        "began": "2026-12-01T22:00:00Z",
        "seen": "2026-12-02T06:00:00Z",
        "is_done": is_done,
        "trials": trials,
        "keep": 1_000_000,
    });
    fs::write(directory.join("session.json"), session.to_string()).expect("a file in the share");
    directory
}

pub fn missing_results_keep_a_job_from_being_valid(cli: &FakeCli) {
    let gaps = || {
        let merged = cli.run("merge share --json");
        assert_eq!(merged.code, 3);
        let report = merged.json();
        Vec::from_iter(array(&report["jobs"][0]["lacks"]).iter().map(string)).join("\n")
    };
    write_session(cli, 1, true, 0);
    let crashed = write_session(cli, 2, false, 2);
    let missing = gaps();
    for part in [
        "1 of 3 shards died and must be rerun as part of this job (2)",
        "1 of 3 shards never started (3)",
        "2 of 2 trials of shard 2/3 are no longer in the shared results location",
    ] {
        assert_contains(&missing, part);
    }

    // A corrupt file is reported, and an unrelated file is ignored.
    fs::write(crashed.join("trials-0001.json.zst"), "damaged").expect("a file");
    cli.write("share/jobs/night/notes.txt", "unrelated");
    let corrupt = gaps();
    assert_contains(
        &corrupt,
        "trials-0001.json.zst: the trial records are corrupt",
    );
    assert!(!corrupt.contains("notes.txt"), "{corrupt}");

    // Shortly after its last heartbeat, the shard may still be running.
    cli.set_time("2026-12-02T06:00:10Z");
    assert!(!gaps().contains("died"));
}

/// Returns whether a complete JSON file exists below a directory. Partial uploads have a different extension.
fn has_json_file(directory: &Path) -> bool {
    let mut entries = fs::read_dir(directory).into_iter().flatten().flatten();
    entries.any(|entry| {
        let path = entry.path();
        path.extension()
            .is_some_and(|extension| extension == "json")
            || has_json_file(&path)
    })
}

/// Runs a shard and makes the share (the upload directory) unavailable during its first trial. Restores the share after
/// the shard exits.
fn run_and_lose_share(cli: &FakeCli, line: &str) -> CommandOutput {
    let (share, moved) = (cli.path("share"), cli.path("moved"));
    let mut shard = cli.pause_after(line, 0);
    assert!(
        shard.wait_until(|| has_json_file(&share)),
        "the shard uploads its session"
    );
    fs::rename(&share, &moved).expect("the share can be moved");
    // Put a file in place of the share to make uploads fail. Retry, because a background upload can recreate the
    // directory first.
    while fs::write(&share, "").is_err() {
        let _ = fs::remove_dir_all(&share);
    }
    let output = shard.resume();
    fs::remove_file(&share).expect("the placeholder exists");
    fs::rename(&moved, &share).expect("the share can be moved");
    output
}

#[track_caller]
fn assert_must_run_again(shard: &CommandOutput, reason: &str) {
    assert_eq!(shard.code, 4);
    assert_contains(&shard.stderr, "run shard 1/1 of job build-1 again");
    assert_contains(&shard.stderr, reason);
}

pub fn a_gate_that_lost_its_share_must_run_again(cli: &FakeCli) {
    let plan = add_plan(cli, "plan.toml", "matrix/nothing-happens.toml", None);
    cli.write(
        "gate.toml",
        &format!("format = 1\nshare = \"share\"\n{plan}"),
    );
    let line = "gate gate.toml --job build-1";
    assert_must_run_again(
        &run_and_lose_share(cli, line),
        "some results of this shard were not uploaded",
    );
    assert_eq!(cli.run("merge share").code, 3);
    assert_eq!(cli.run(line).code, 0);
    assert_eq!(cli.run("merge share").code, 0);
}

pub fn a_campaign_that_lost_its_share_must_run_again(cli: &FakeCli) {
    let campaign = "format = 1\ntime = \"5s\"\nshare = \"share\"\n[combine]\nfaults = [\"none\"]\n";
    cli.write("nightly.toml", campaign);
    let line = "campaign nightly.toml --job build-1 --parallel 1 --seed 1 --time 21s";
    assert_must_run_again(
        &run_and_lose_share(cli, line),
        "1 trial is not in the shared results location",
    );
    let job = || cli.run("merge share --results merged --json").json()["jobs"][0].clone();
    assert_eq!(job()["trials"]["all"], 0);

    assert_ne!(cli.run(line).code, 4);
    let complete = job();
    assert_eq!(complete["shards"][0]["state"], "done");
    // The restarted shard has also uploaded the trial from its first attempt, which it found in its local results.
    assert_eq!(complete["trials"]["all"], 2);
}

pub fn a_stopped_replay_must_run_again(cli: &FakeCli) {
    let id = store_finding(cli);
    cli.write("plan.toml", &format!("{PLAN}[must]\nshow = \"{id}\"\n"));
    let line = "replay plan.toml --times 2 --parallel 1 --share share --job build-1";
    let stopped = cli.pause_after(line, 1).signal(Signal::SIGTERM);
    assert_must_run_again(&stopped, "the shard was stopped before it finished");
    assert_eq!(cli.run("merge share").code, 3);

    // The finished trial is not repeated.
    let again = cli.run(line);
    assert_eq!(again.code, 0);
    assert_contains(&again.stderr, "of job build-1: read 1 trial");
    assert_eq!(again.stderr.matches("reproduced the finding").count(), 1);
    let merged = cli.run("merge share --json");
    assert_eq!(merged.code, 0);
    assert_eq!(merged.json()["trials"], 2);
}

/// Later versions read what shards have uploaded, so a change to these names or fields needs a migration in `upgrade`.
pub fn sessions_keep_the_released_layout(cli: &FakeCli) {
    let id = store_finding(cli);
    let plan = add_plan(cli, "plan.toml", "matrix/nothing-happens.toml", None);
    cli.write("gate.toml", &format!("format = 1\n{plan}"));
    cli.write(
        "nightly.toml",
        "format = 1\ntime = \"5s\"\n[combine]\nfaults = [\"none\"]\n",
    );
    for (line, directory, suffix, runs, fields) in [
        (
            "campaign nightly.toml --parallel 1 --seed 1 --time 21s --job a",
            "jobs/a",
            "/session.json",
            Some("runs"),
            "campaign system command machine trials keep words notes",
        ),
        (
            "gate gate.toml --job b",
            "gates/b",
            ".json",
            Some("gates/b/runs"),
            "gate outline plans log missing untried",
        ),
        (
            &format!("replay {id} --times 1 --job c"),
            "replays/c",
            ".json",
            None,
            "outline subject subject_side_by_side side_by_side is_unchanged builds done",
        ),
    ] {
        cli.run(&format!("{line} --share share"));
        let names = |directory: &str| {
            let entries = fs::read_dir(cli.path("share").join(directory)).expect(line);
            entries
                .flatten()
                .map(|entry| entry.file_name().to_string_lossy().into_owned())
        };
        let name = names(directory)
            .find(|name| name.starts_with("0001-"))
            .expect(line);
        let stem = name.trim_end_matches(".json");
        let text = cli.read(&format!("share/{directory}/{stem}{suffix}"));
        let session: Value = serde_json::from_str(&text).expect("JSON");
        let mark = string(&session["mark"]);
        assert!(stem.ends_with(&format!("Z-{mark}")), "{stem}");
        let expected = format!("format mark job shard began seen is_done {fields}");
        let keys = session
            .as_object()
            .expect("an object")
            .keys()
            .map(String::as_str);
        assert_eq!(
            BTreeSet::from_iter(keys),
            BTreeSet::from_iter(expected.split(' '))
        );
        if let Some(runs) = runs {
            assert!(
                names(runs).any(|run| run.ends_with(&format!("{mark}.tar.zst"))),
                "{line}"
            );
        }
    }
}
