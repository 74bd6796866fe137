//! Campaigns on consecutive builds, and the groups of their findings.

use std::fs;
use std::path::PathBuf;

use keyquake_test_support::{recorded, run_dirs};
use keyquake_trials::TrialNote;
use nix::sys::signal::Signal;
use serde_json::Value;

use crate::end_to_end::campaign::CAMPAIGN;
use crate::end_to_end::{Cli, array, assert_contains, string};
use crate::fake::Outcome;
use crate::fake_cli::FakeCli;

pub fn command(time: &str) -> String {
    format!("campaign campaign.toml --time {time} --parallel 1 --seed 1 --json")
}

fn write_bugs(cli: &FakeCli, bugs: &[&str]) {
    cli.write(
        "campaign.toml",
        &CAMPAIGN.replace(r#"["kek-in-log"]"#, &format!("{bugs:?}")),
    );
}

/// Overwrites the binary in place.
pub fn write_binary(cli: &FakeCli, text: &str) {
    cli.write("campaign.toml", &format!("binary = [\"store\"]{CAMPAIGN}"));
    cli.scene().executable("store", text);
}

/// Runs a campaign whose only trial misses every bug.
fn lucky_night(cli: &FakeCli) {
    assert_eq!(
        cli.run_scripted(&command("21s"), &[Outcome::Valid]).json()["build"],
        "first"
    );
}

fn first_result(summary: &Value) -> &Value {
    &summary["open"][0]["comparison"]["result"]
}

pub fn a_third_bug_is_listed_first_as_a_regression(cli: &FakeCli) {
    write_bugs(cli, &["kek-in-log", "cleartext-values"]);
    let first = cli.run(&command("30s")).json();
    // The new bug is less severe than the old ones.
    write_bugs(cli, &["kek-in-log", "cleartext-values", "nonce-of-another"]);
    let second = cli.run(&command("6m")).json();
    assert_eq!(second["build"], "changed");
    assert_eq!(first_result(&second), "regression");
    assert_eq!(second["open"][0]["severity"], "conformance");
    for old in array(&first["open"]) {
        assert!(second["comparisons"][string(&old["id"])].is_null());
    }
    let listed = cli.run("findings").stdout;
    assert_contains(listed.lines().next().expect("a finding"), "(regression: ");
    // Besides the trials of both campaigns, only one run of each reproducer is stored.
    let is_trial = |run: &PathBuf| TrialNote::read(run).reproduces.is_none();
    let trials = run_dirs(&cli.path("runs")).into_iter().filter(is_trial);
    assert_eq!(second["trials"]["all"], trials.count() - 2);
    cli.assert_no_leftovers();
}

pub fn an_unchanged_build_has_no_regressions(cli: &FakeCli) {
    write_binary(cli, "binary");
    lucky_night(cli);
    let output = cli.run(&command("1m").replace("--json", ""));
    assert_eq!(output.code, 1);
    assert_contains(
        &output.stdout,
        "1 open finding, 1 first seen; the build is unchanged",
    );
    assert!(!output.stdout.contains("regression"));
}

pub fn a_missed_bug_is_found_in_the_previous_build(cli: &FakeCli) {
    // The copy of a script may start the new build.
    for (text, result) in [("binary", "pre-existing"), ("#!/bin/sh", "undecided")] {
        write_binary(cli, text);
        lucky_night(cli);
        write_binary(cli, "rebuilt");
        assert_eq!(first_result(&cli.run(&command("40s")).json()), result);
        fs::remove_dir_all(cli.path("runs")).expect("the results exist");
    }
}

pub fn the_previous_binary_survives_an_overwrite_and_an_interruption(cli: &FakeCli) {
    write_binary(cli, "recording valid-encrypted");
    lucky_night(cli);
    write_binary(cli, "recording kek-in-log");
    for signal in [Signal::SIGINT, Signal::SIGKILL] {
        cli.pause_after(&command("6m"), 1).signal(signal);
    }
    let paused = cli.pause_after(&command("40s"), 1);
    write_binary(cli, "recording kek-in-log\nrebuilt");
    assert_eq!(paused.resume().json()["build"], "replaced");
    assert_eq!(first_result(&cli.run(&command("6m")).json()), "regression");
    assert_eq!(cli.run(&command("21s")).json()["build"], "unchanged");
}

pub fn replays_are_limited_to_a_third_of_the_time_and_are_merged(cli: &FakeCli) {
    write_binary(cli, "recording valid-encrypted");
    lucky_night(cli);
    write_binary(cli, "recording kek-in-log");
    // There is time for nine trials.
    cli.run(&format!(
        "{} --share share --job night --shard 1/1",
        command("90s")
    ));
    let merged = cli.run("merge share --results merged").stdout;
    assert_contains(&merged, "1 possible regression; the build has changed");
    assert_contains(
        &merged,
        "undecided: 2 of 2 runs on this build, 0 of 2 on the previous one",
    );
    // The previous build stays until the comparison is decided.
    assert_eq!(first_result(&cli.run(&command("6m")).json()), "regression");
    assert_eq!(cli.run(&command("21s")).json()["build"], "unchanged");
}

pub fn a_group_is_accepted_only_on_request(cli: &FakeCli) {
    for name in [
        "stale-read",
        "stale-read-paused",
        "late-local-read",
        "reads-by-wall-clock",
        "kek-in-log",
    ] {
        recorded::unpack(name, &cli.path("runs"));
    }
    let all = cli.run("findings --json").json();
    let [id, of] = [0, 1].map(|at| string(&all[at]["id"]));
    assert_eq!(
        cli.run(&format!("findings duplicate {id} --of {id}")).code,
        2
    );
    assert_eq!(
        cli.run(&format!("findings duplicate {id} --of {of}")).code,
        0
    );
    let all = cli.run("findings --json").json();
    let group = array(&all)
        .iter()
        .find_map(|one| one.get("group"))
        .expect("a group");
    let members = array(&all)
        .iter()
        .filter(|one| one["group"] == *group)
        .count();
    assert!((2..array(&all).len()).contains(&members));
    for (option, accepted) in [("", 1), ("--group", members)] {
        cli.run(&format!(
            "findings accept {} {option} --reason old",
            string(&group["id"])
        ));
        assert_eq!(
            cli.run("findings")
                .stdout
                .matches("(accepted: old)")
                .count(),
            accepted
        );
    }
}
