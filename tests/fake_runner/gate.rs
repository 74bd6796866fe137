//! `keyquake gate`: seeded bugs, accepted findings, shards, the time limit, and trials without a result.

use keyquake_test_support::run_dirs;

use crate::end_to_end::gate::{add_plan, problems};
use crate::end_to_end::{Cli, array, assert_contains, string};
use crate::fake::Outcome;
use crate::fake_cli::FakeCli;

const GATE: &str = "gate gate.toml --json";

/// Writes a gate with two clean plans, `a.toml` and `b.toml`. Each trial takes 9 s, and starts only if at least 21 s
/// remain until the deadline.
fn write_clean_gate(cli: &FakeCli, settings: &str) {
    let [a, b] =
        ["a.toml", "b.toml"].map(|name| add_plan(cli, name, "matrix/nothing-happens.toml", None));
    cli.write("gate.toml", &format!("format = 1\n{settings}{a}{b}"));
}

/// Writes a gate whose plan has the seeded bug `stale-read`, and accepts the resulting finding until 2100.
fn write_gate_with_accepted_bug(cli: &FakeCli) {
    let plan = add_plan(
        cli,
        "accepted.toml",
        "matrix/cut-off-leader.toml",
        Some("stale-read"),
    );
    cli.write(
        "gate.toml",
        &format!("format = 1\nknown = \"known.toml\"\n{plan}"),
    );
    assert_eq!(cli.run(GATE).code, 1);
    // Accept the finding by its old ID, which earlier versions of keyquake gave to all stale reads.
    let accept = "findings accept F-taq6 --reason issue-1 --until 2100-01-01 --known known.toml";
    assert_eq!(cli.run(accept).code, 0);
}

pub fn problems_become_annotations(cli: &FakeCli) {
    let plan = add_plan(
        cli,
        "a.toml",
        "matrix/cut-off-leader.toml",
        Some("stale-read"),
    );
    cli.write("gate.toml", &format!("format = 1\n{plan}"));
    let mut command = cli.command(GATE);
    command.env("GITHUB_ACTIONS", "true");
    assert_contains(&cli.output(command).stderr, "\n::error title=F-");
}

pub fn shards_of_a_gate_have_one_verdict(cli: &FakeCli) {
    write_clean_gate(cli, "");
    let unshared = cli.run("gate gate.toml --shard 1/2");
    assert_eq!(unshared.code, 2);
    assert_contains(&unshared.stderr, "--shard requires --share");

    let run_shard = |shard: &str| {
        let output = cli.run(&format!(
            "{GATE} --shard {shard} --share share --job build-1"
        ));
        assert_eq!(output.code, 0);
        output
    };
    let merge = || cli.run("merge share --results merged --job build-1 --json");
    let first = run_shard("1/2").json();
    assert_eq!(first["part"]["shard"], "1/2");
    assert_eq!(array(&first["trials"]).len(), 1);
    let partial = merge();
    assert_eq!(partial.code, 3);
    assert_eq!(problems(&partial.json()), [("shard", "shards")]);

    run_shard("0/2");
    let complete = merge();
    assert_eq!(complete.code, 0);
    let trials = &complete.json()["trials"];
    assert_eq!(array(trials).len(), 2);
    for trial in array(trials) {
        let run = cli.path("merged").join(string(&trial["run"]));
        assert!(run.join("report.html").is_file(), "{trial}");
    }
    for file in ["gate.html", "junit.xml", "baseline.json"] {
        assert!(cli.path("merged/gate").join(file).is_file(), "{file}");
    }

    // A plan that has a result does not run again.
    assert_contains(&run_shard("1/2").stderr, "was already completed in run");
    assert_eq!(merge().json()["trials"], *trials);
}

pub fn an_accepted_bug_passes_and_hides_no_other_bug(cli: &FakeCli) {
    write_gate_with_accepted_bug(cli);
    let source = "matrix/leader-cut-off-for-long.toml";
    let new = add_plan(cli, "new.toml", source, Some("late-local-read"));
    cli.write("gate.toml", &(cli.read("gate.toml") + &new));
    let gate = cli.run(GATE);
    assert_eq!(gate.code, 1);
    let report = gate.json();
    assert_eq!(problems(&report), [("finding", "F-wv55")]);
    let trial = |name: &str| {
        let mut trials = array(&report["trials"]).iter();
        trials
            .find(|trial| trial["name"] == name)
            .expect("the plan ran")
    };
    assert_eq!(trial("accepted.toml")["accepted"][0], "F-9ma1");
    assert_eq!(report["problems"][0]["run"], trial("new.toml")["run"]);
    assert_eq!(report["accepted_because"][0]["until"], "2100-01-01");
}

pub fn an_acceptance_expires(cli: &FakeCli) {
    write_gate_with_accepted_bug(cli);
    // Regardless of the time zone, the first of these timestamps is before the acceptance expires and the second is
    // after it.
    cli.set_time("2099-12-31T00:00:00Z");
    assert_eq!(cli.run(GATE).code, 0);
    cli.set_time("2100-01-03T00:00:00Z");
    let expired = cli.run(GATE);
    assert_eq!(expired.code, 1);
    assert_eq!(problems(&expired.json()), [("finding", "F-9ma1")]);
}

pub fn each_seeded_bug_fails_the_gate(cli: &FakeCli) {
    let encrypted = "matrix/values-sealed.toml";
    let bugs = [
        ("cleartext-values", encrypted, "ENC-PLAIN"),
        ("nonce-of-another", encrypted, "ENC-NONCE-FORM"),
        ("sidecar-late", encrypted, "ENC-SIDECAR-DURABLE"),
        ("kek-in-log", encrypted, "ENC-KEYS-SECRET"),
        (
            "guard-skips-kek",
            "rollout/guard-foreign-kek.toml",
            "ROL-REFUSE",
        ),
    ];
    let plans =
        bugs.map(|(bug, source, _)| add_plan(cli, &format!("{bug}.toml"), source, Some(bug)));
    cli.write("gate.toml", &format!("format = 1\n{}", plans.concat()));
    let gate = cli.run(&format!("{GATE} --parallel 3"));
    assert_eq!(gate.code, 1);
    let report = gate.json();
    assert_eq!(array(&report["trials"]).len(), bugs.len());
    for trial in array(&report["trials"]) {
        assert_eq!(trial["verdict"], "violated", "{trial}");
    }
    assert!(problems(&report).iter().all(|(kind, _)| *kind == "finding"));
    for (bug, _, invariant) in bugs {
        let mut texts = array(&report["problems"])
            .iter()
            .map(|problem| string(&problem["text"]));
        assert!(
            texts.any(|text| text.contains(&format!("). {invariant} "))),
            "{bug}"
        );
    }
}

pub fn plans_beyond_the_time_limit_are_missing(cli: &FakeCli) {
    let line = format!("{GATE} --parallel 1");
    write_clean_gate(cli, "[gate]\nlimit = \"31s\"\n");
    assert_eq!(cli.run(&line).code, 0);

    write_clean_gate(cli, "[gate]\nlimit = \"29s\"\n");
    let gate = cli.run(&line);
    assert_ne!(gate.code, 0);
    let report = gate.json();
    assert_eq!(problems(&report), [("missing", "b.toml")]);
    assert_contains(string(&report["problems"][0]["text"]), "increase `limit`");
}

pub fn a_plan_that_is_listed_twice_runs_once(cli: &FakeCli) {
    let plan = add_plan(cli, "a.toml", "matrix/nothing-happens.toml", None);
    cli.write("gate.toml", &format!("format = 1\n{plan}{plan}"));
    let gate = cli.run(GATE);
    assert_eq!((gate.code, array(&gate.json()["trials"]).len()), (0, 1));
}

pub fn an_inconclusive_plan_is_repeated_once(cli: &FakeCli) {
    write_clean_gate(cli, "");
    let recovered = cli.run_scripted(GATE, &[Outcome::Inconclusive]);
    assert_eq!(recovered.code, 0);
    assert_contains(
        &recovered.stderr,
        "is inconclusive; repeating it in isolation",
    );
    assert_eq!(run_dirs(&cli.path("runs")).len(), 3);

    let script = [
        Outcome::Inconclusive,
        Outcome::ByPlan,
        Outcome::Inconclusive,
    ];
    let gate = cli.run_scripted(GATE, &script);
    assert_eq!(gate.code, 3);
    assert!(matches!(problems(&gate.json())[..], [("inconclusive", _)]));
    assert_eq!(run_dirs(&cli.path("runs")).len(), 6);
}

pub fn a_plan_that_cannot_run_fails_the_gate(cli: &FakeCli) {
    write_clean_gate(cli, "");
    let gate = cli.run_scripted(&format!("{GATE} --parallel 1"), &[Outcome::Fail]);
    assert_ne!(gate.code, 0);
    let report = gate.json();
    assert_eq!(problems(&report), [("missing", "a.toml")]);
    assert_contains(string(&report["problems"][0]["text"]), "scripted failure");
}
