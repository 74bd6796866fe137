//! `keyquake gate` with a previous release, and the acceptance of findings.

use keyquake_test_support::run_dirs;
use nix::sys::signal::Signal;
use serde_json::Value;

use crate::end_to_end::gate::{add_plan, problems};
use crate::end_to_end::{Cli, array, assert_contains, string};
use crate::fake::Outcome;
use crate::fake_cli::FakeCli;

const GATE: &str = "gate gate.toml --previous-binary old --json";
const ACCEPT_ALL: &str = "findings accept --all --reason issue-1 --known known.toml";
const LEAK: &str = "F-r2r9";

/// Writes a gate with two plans, and two fake binaries for which the fake runner returns the given recordings.
fn write_gate(cli: &FakeCli, candidate: &str, previous: &str, rules: &str) {
    cli.scene()
        .executable("new", format!("recording {candidate}\nnew\n"));
    cli.scene()
        .executable("old", format!("recording {previous}\nold\n"));
    let a = add_plan(cli, "a.toml", "matrix/nothing-happens.toml", None);
    let b = add_plan(cli, "b.toml", "matrix/values-sealed.toml", None);
    let head = "format = 1\nbinary = [\"new\"]\nknown = \"known.toml\"";
    cli.write("gate.toml", &format!("{head}\n[gate]\n{rules}\n{a}{b}"));
}

fn results(report: &Value) -> Vec<(&str, &str)> {
    let compared = array(&report["compared"]).iter();
    compared
        .map(|one| (string(&one["id"]), string(&one["result"])))
        .collect()
}

pub fn a_regression_blocks_even_if_it_is_accepted(cli: &FakeCli) {
    write_gate(cli, "cleartext-values", "valid", "");
    assert_eq!(cli.run("gate gate.toml").code, 1);
    assert_eq!(cli.run(ACCEPT_ALL).code, 0);
    assert_eq!(cli.run("gate gate.toml").code, 0);

    let gate = cli.run(GATE);
    assert_eq!(gate.code, 1);
    let report = gate.json();
    assert_eq!(problems(&report), [("regression", LEAK)]);
    assert_eq!(report["compared"][0]["previous"]["shown"], 0);
    assert_contains(
        &cli.read("runs/gate/junit.xml"),
        "Regression: Plaintext values on disk",
    );
}

pub fn a_pre_existing_finding_blocks_only_on_request(cli: &FakeCli) {
    write_gate(cli, "cleartext-values", "cleartext-values", "");
    let gate = cli.run(GATE);
    assert_eq!(gate.code, 0);
    assert_eq!(results(&gate.json()), [(LEAK, "pre-existing")]);
    assert_contains(&gate.stderr, "on the previous release is violated");

    // When the gate checks another new build, it reuses the cached results of the previous release.
    write_gate(
        cli,
        "cleartext-values",
        "cleartext-values",
        "block-pre-existing = true",
    );
    cli.scene()
        .executable("new", "recording cleartext-values\nnewer\n");
    let gate = cli.run(&format!("{GATE} --parallel 1"));
    assert_eq!(gate.code, 1);
    assert_eq!(problems(&gate.json()), [("finding", LEAK)]);
    assert!(
        !gate.stderr.contains("on the previous release is"),
        "{}",
        gate.stderr
    );
    assert_eq!(cli.run(ACCEPT_ALL).code, 0);
    assert_eq!(cli.run(GATE).code, 0);
}

pub fn an_undecided_comparison_can_be_continued(cli: &FakeCli) {
    write_gate(cli, "cleartext-values", "valid", "limit = \"50s\"");
    let gate = cli.run(GATE);
    assert_eq!(gate.code, 3);
    let report = gate.json();
    assert_eq!(problems(&report), [("undecided", LEAK)]);
    let command = string(&report["command"]);
    assert!(string(&report["problems"][0]["text"]).ends_with(command));

    // Two trials that happen to miss the bug must not make the gate forget the violation.
    let line = command.strip_prefix("keyquake ").expect("a command");
    let mut codes = vec![cli.run_scripted(line, &[Outcome::Valid; 2]).code];
    while codes.last() == Some(&3) && codes.len() < 5 {
        codes.push(cli.run(line).code);
    }
    assert_eq!(codes.last(), Some(&1), "{codes:?}");
}

pub fn a_previous_release_that_cannot_run_decides_nothing(cli: &FakeCli) {
    write_gate(cli, "cleartext-values", "inconclusive", "");
    let gate = cli.run(GATE);
    assert_eq!(gate.code, 3);
    assert_contains(
        string(&gate.json()["problems"][0]["text"]),
        "was inconclusive 4 times",
    );
    assert_eq!(cli.run(ACCEPT_ALL).code, 0);
    assert_eq!(cli.run(GATE).code, 3);

    let missing = cli.run("gate gate.toml --previous-binary missing");
    assert_eq!(missing.code, 2);
    assert_contains(&missing.stderr, "invalid previous release");
}

pub fn shards_compare_their_own_plans(cli: &FakeCli) {
    for (job, previous, code, result) in [
        ("same", "cleartext-values", 0, "pre-existing"),
        ("worse", "valid", 1, "regression"),
    ] {
        write_gate(cli, "cleartext-values", previous, "");
        for shard in ["1/2", "2/2"] {
            assert_eq!(
                cli.run(&format!("{GATE} --shard {shard} --share share --job {job}"))
                    .code,
                code
            );
        }
        let merged = cli.run(&format!("merge share --results merged --job {job} --json"));
        assert_eq!(merged.code, code);
        assert_eq!(results(&merged.json()), [(LEAK, result)]);
    }
}

pub fn an_incomplete_random_trial_is_replaced(cli: &FakeCli) {
    cli.write("gate.toml", "format = 1\n[gate]\nrandom = 1\n");
    let line = "gate gate.toml --json --parallel 1";
    let gate = cli.run_scripted(line, &[Outcome::Inconclusive]);
    assert_eq!(gate.code, 0);
    assert_eq!(array(&gate.json()["trials"]).len(), 2);
    assert_eq!(cli.run_scripted(line, &[Outcome::Inconclusive; 4]).code, 3);
}

pub fn a_continued_gate_keeps_the_findings_of_a_replacement(cli: &FakeCli) {
    write_gate(cli, "cleartext-values", "valid", "");
    cli.write(
        "gate.toml",
        "format = 1\nbinary = ['new']\n[gate]\nrandom = 1\n",
    );
    let line = "gate gate.toml --json --parallel 1";
    assert_eq!(cli.run_scripted(line, &[Outcome::Inconclusive]).code, 1);
    assert_eq!(cli.run_scripted(line, &[Outcome::Valid; 4]).code, 1);
}

pub fn all_findings_can_be_accepted_twice(cli: &FakeCli) {
    write_gate(cli, "epoch-not-synced", "valid", "");
    assert_eq!(cli.run("gate gate.toml").code, 1);
    assert_eq!(cli.run(ACCEPT_ALL).code, 0);
    let file = cli.read("known.toml");
    assert_eq!(file.matches("[[finding]]").count(), 2, "{file}");
    let again = cli.run(ACCEPT_ALL);
    assert_eq!(again.code, 0);
    assert_contains(&again.stdout, "is already accepted");
    assert_eq!(cli.read("known.toml"), file);
}

/// Returns the number of trials that a gate ran on both builds.
fn trials_in(stderr: &str) -> usize {
    let sides = [" on the candidate is ", " on the previous release is "];
    sides.iter().map(|side| stderr.matches(side).count()).sum()
}

fn forget_results(cli: &FakeCli) {
    std::fs::remove_dir_all(cli.path("runs")).expect("a results directory");
}

pub fn a_worse_candidate_never_passes_wherever_the_gate_stops(cli: &FakeCli) {
    let line = format!("{GATE} --parallel 1");
    write_gate(cli, "cleartext-values", "valid", "");
    let complete = cli.run(&line);
    assert_eq!(complete.code, 1);
    let trials = trials_in(&complete.stderr);
    assert!(trials > 10);
    for finished in 0..trials {
        let signal = [Signal::SIGINT, Signal::SIGTERM][finished % 2];
        write_gate(cli, "cleartext-values", "valid", "");
        forget_results(cli);
        let signalled = cli.pause_after(&line, finished).signal(signal);
        // The cache holds the trials so far, so these two gates stop at the same point.
        let failed = cli.run_scripted(&line, &[Outcome::Fail; 20]);
        write_gate(cli, "cleartext-values", "valid", "limit = \"1s\"");
        for gate in [signalled, failed, cli.run(&line)] {
            assert!(
                [1, 3].contains(&gate.code),
                "stopped after {finished} trials"
            );
            assert_ne!(gate.json()["verdict"], "valid");
        }
    }
}

pub fn an_interrupted_gate_saves_no_baseline_and_continues(cli: &FakeCli) {
    write_gate(
        cli,
        "valid",
        "valid",
        "rounds = 2\nbaseline = \"baseline.json\"",
    );
    let line = format!("{GATE} --parallel 1 --save-baseline");
    // Both plans have been tested by then, and only an optional trial is left.
    let stopped = cli.pause_after(&line, 3).signal(Signal::SIGINT);
    assert_eq!(stopped.code, 3);
    assert_eq!(problems(&stopped.json()), [("interrupted", "gate")]);
    assert!(!cli.path("baseline.json").exists());

    let continued = cli.run(&line);
    assert_eq!((continued.code, trials_in(&continued.stderr)), (0, 1));
    // A finished gate is not evidence for the next one.
    assert_eq!(trials_in(&cli.run(&line).stderr), 4);
}

pub fn identical_builds_are_still_compared(cli: &FakeCli) {
    write_gate(cli, "cleartext-values", "valid", "");
    cli.scene().executable("old", cli.read("new"));
    let gate = cli.run(GATE);
    assert_eq!(gate.code, 0);
    assert_eq!(gate.json()["compared"][0]["previous"]["trials"], 3);
    assert_contains(&cli.read("runs/gate/gate.md"), "identical to the candidate");
}

pub fn a_gate_without_a_file_names_the_builds_and_the_regression(cli: &FakeCli) {
    write_gate(cli, "cleartext-values", "valid", "");
    let gate = cli.run("gate --system elastickv --binary new --previous-binary old");
    assert_eq!(gate.code, 1);
    let mut rest = gate.stdout.as_str();
    for part in [
        "1 regression blocks the release",
        "Store: elastickv",
        "Candidate: new (sha256:",
        "Previous release: old (sha256:",
        LEAK,
        "keyquake run --plan ",
        "| upgrade |",
    ] {
        (_, rest) = rest.split_once(part).expect(part);
    }
}

pub fn random_trials_after_the_suite_are_optional(cli: &FakeCli) {
    write_gate(cli, "valid", "valid", "");
    for (limit, random) in [("2m", 0), ("1h", 2)] {
        let rules = format!("suite = [\"upgrade-data-types\"]\nrandom = 2\nlimit = \"{limit}\"");
        cli.write(
            "gate.toml",
            &format!("format = 1\ntime = \"2m\"\nbinary = [\"new\"]\n[gate]\n{rules}\n"),
        );
        let gate = cli.run(GATE);
        assert_eq!(gate.code, 0);
        assert_eq!(array(&gate.json()["plans"]).len(), 1 + random);
    }
}

pub fn a_failed_gate_stays_failed_until_it_is_waived(cli: &FakeCli) {
    write_gate(cli, "cleartext-values", "valid", "");
    assert_contains(
        &cli.run(GATE).stderr,
        "confirmed the regression F-r2r9: Plaintext",
    );
    let rerun = cli.run_scripted(GATE, &[Outcome::Valid; 20]);
    assert_eq!((rerun.code, trials_in(&rerun.stderr)), (1, 0));

    let page = cli.read("runs/gate/gate.md");
    let entry = page
        .split("\n\n")
        .find(|block| block.contains("[[waiver]]"))
        .expect("a waiver");
    cli.write("known.toml", &format!("format = 1\n{entry}"));
    assert_contains(&cli.run(GATE).stderr, "fill in `because`");
    cli.write(
        "known.toml",
        &cli.read("known.toml").replace("\"\"", "'issue 7'"),
    );
    let waived = cli.run(GATE);
    assert_eq!(waived.code, 0);
    assert_eq!(results(&waived.json()), [(LEAK, "waived")]);
    assert_contains(&cli.read("runs/gate/gate.md"), "| issue 7 |");

    cli.scene()
        .executable("new", "recording cleartext-values\nnewer\n");
    assert_eq!(cli.run(GATE).code, 1);
}

pub fn a_shard_does_not_resume_a_script(cli: &FakeCli) {
    write_gate(cli, "valid", "valid", "");
    cli.scene().executable("new", "#!/bin/sh\n");
    for _ in 0..2 {
        assert_eq!(
            trials_in(&cli.run(&format!("{GATE} --shard 1/1 --share share")).stderr),
            2
        );
    }
}

pub fn only_the_runs_of_findings_keep_their_data(cli: &FakeCli) {
    let with_data = || {
        Vec::from_iter(
            run_dirs(&cli.path("runs"))
                .into_iter()
                .filter(|run| run.join("history.kqh").exists()),
        )
    };
    write_gate(cli, "valid", "valid", "");
    assert_eq!((cli.run(GATE).code, with_data().len()), (0, 0));

    write_gate(cli, "cleartext-values", "valid", "");
    cli.write(
        "gate.toml",
        &format!("keep = '0MB'\n{}", cli.read("gate.toml")),
    );
    assert_eq!((cli.run(GATE).code, with_data().len()), (1, 2));
    assert!(with_data().contains(&cli.read("runs/gate/blocking-runs.txt").trim_end().into()));
}

pub fn only_plans_with_a_race_are_repeated_by_default(cli: &FakeCli) {
    write_gate(cli, "valid", "valid", "");
    for (rounds, expected) in [
        (
            "",
            &["data-types", "concurrency", "concurrency", "concurrency"][..],
        ),
        (
            "rounds = 2",
            &["data-types", "concurrency", "data-types", "concurrency"],
        ),
    ] {
        cli.write("gate.toml", &format!("format = 1\nbinary = ['new']\n[gate]\nsuite = ['concurrency', 'data-types']\n{rounds}"));
        let report = cli.run(&format!("{GATE} --parallel 1")).json();
        assert_eq!(
            Vec::from_iter(
                array(&report["trials"])
                    .iter()
                    .map(|one| string(&one["name"]))
            ),
            expected
        );
    }
}

pub fn the_waiver_of_a_script_covers_one_gate(cli: &FakeCli) {
    write_gate(cli, "cleartext-values", "valid", "");
    cli.scene()
        .executable("new", "#!/bin/sh\nrecording cleartext-values\n");
    assert_eq!(cli.run(GATE).code, 1);
    let page = cli.read("runs/gate/gate.md");
    let entry = page
        .split("\n\n")
        .find(|block| block.contains("[[waiver]]"));
    cli.write(
        "known.toml",
        &format!(
            "format = 1\n{}",
            entry.expect("a waiver").replace("\"\"", "'issue 7'")
        ),
    );
    assert_eq!([cli.run(GATE).code, cli.run(GATE).code], [0, 1]);
}

pub fn a_baseline_of_other_hardware_is_replaced_by_the_previous_release(cli: &FakeCli) {
    write_gate(cli, "valid", "valid", "baseline = 'baseline.json'");
    assert_eq!(cli.run(&format!("{GATE} --save-baseline")).code, 0);
    let mut baseline: Value = serde_json::from_str(&cli.read("baseline.json")).expect("JSON");
    baseline["machines"]["a.toml"] = "other hardware".into();
    baseline["plans"]["a.toml"]["operations_per_s"] = 1e9.into();
    cli.write("baseline.json", &baseline.to_string());
    let gate = cli.run(GATE);
    assert_contains(&gate.stderr, "a.toml on the previous release is valid");
    let report = gate.json();
    assert_eq!((gate.code, trials_in(&gate.stderr)), (0, 3));
    assert!(report["warnings"].is_null());
    assert!(
        array(&report["trials"])
            .iter()
            .all(|one| one["before"] == one["speed"])
    );
}
