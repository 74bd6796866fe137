//! `keyquake gate` with plans that old bugs weaken.

use serde_json::Value;

use crate::end_to_end::{Cli, array, assert_contains, string};
use crate::fake::Outcome;
use crate::fake_cli::FakeCli;

const ALONE: &str = "gate gate.toml --json --parallel 1";
const GATE: &str = "gate gate.toml --json --parallel 1 --previous-binary old";
const SEVERAL_KEYS: &str = "Concurrent updates of several keys";

fn write_gate(cli: &FakeCli, plan: &str, candidate: &str, previous: &str) {
    cli.scene()
        .executable("new", format!("recording {candidate}\nnew\n"));
    cli.scene()
        .executable("old", format!("recording {previous}\nold\n"));
    cli.write("gate.toml", &format!("format = 1\nbinary = ['new']\nknown = 'known.toml'\n[gate]\nsuite = ['{plan}']\nlimit = '5m'\n"));
}

/// Returns a script in which only one trial shows the bug of its build.
fn only_trial(position: usize) -> [Outcome; 60] {
    let mut script = [Outcome::Valid; 60];
    script[position] = Outcome::ByPlan;
    script
}

fn blind_spots(report: &Value) -> Vec<&str> {
    array(&report["blind_spots"])
        .iter()
        .map(|one| string(&one["what"]))
        .collect()
}

pub fn a_weaker_form_is_cached_until_its_bug_is_fixed(cli: &FakeCli) {
    write_gate(cli, "concurrency", "valid", "stale-read");
    let gate = cli.run_scripted(GATE, &only_trial(0));
    let report = gate.json();
    assert_eq!((gate.code, blind_spots(&report)), (0, vec![SEVERAL_KEYS]));
    assert!(
        array(&report["trials"])
            .iter()
            .all(|one| one["form"][0]["step"] == "one-key")
    );
    let reason = format!(
        "the previous release has {}",
        string(&report["blind_spots"][0]["finding"])
    );
    for file in ["gate.md", "gate.html", "junit.xml"] {
        assert_contains(&cli.read(&format!("runs/gate/{file}")), &reason);
    }

    cli.scene().executable("new", "recording valid\nnewer\n");
    let cached = cli.run(&format!("{GATE} --shard 1/1 --share share --job release"));
    assert!(!cached.stderr.contains("on the previous release"));
    let merged = cli.run("merge share --results merged --job release --json");
    assert_eq!(
        (merged.code, blind_spots(&merged.json())),
        (0, vec![SEVERAL_KEYS])
    );

    write_gate(cli, "concurrency", "stale-read", "valid");
    let fixed = cli.run(GATE);
    assert_eq!((fixed.code, blind_spots(&fixed.json())), (1, vec![]));
}

pub fn a_check_that_both_builds_always_violate_is_a_blind_spot(cli: &FakeCli) {
    write_gate(cli, "concurrency", "cleartext-values", "cleartext-values");
    let gate = cli.run(GATE);
    assert_eq!(
        (gate.code, blind_spots(&gate.json())),
        (0, vec!["Similar violations of ENC-PLAIN (No plaintext)"])
    );
    assert_contains(
        &cli.read("runs/gate/gate.md"),
        "| concurrency | has blind spots |",
    );
}

pub fn without_a_previous_release_only_accepted_findings_weaken(cli: &FakeCli) {
    write_gate(cli, "concurrency", "stale-read", "valid");
    let gate = cli.run(ALONE);
    assert_eq!((gate.code, blind_spots(&gate.json())), (1, vec![]));
    cli.run("findings accept --all --reason old --known known.toml");
    let gate = cli.run_scripted(ALONE, &[Outcome::Valid; 9]);
    assert_eq!(
        (gate.code, blind_spots(&gate.json())),
        (0, vec![SEVERAL_KEYS])
    );
}

pub fn harm_under_another_form_is_not_forgotten(cli: &FakeCli) {
    write_gate(cli, "concurrency", "cleartext-values", "stale-read");
    // The fourth trial is the candidate's first, and runs the weaker form.
    let mut script = only_trial(0);
    script[3] = Outcome::ByPlan;
    assert_eq!(cli.run_scripted(GATE, &script).code, 3);
    write_gate(cli, "concurrency", "cleartext-values", "valid");
    let gate = cli.run_scripted(GATE, &[Outcome::Valid; 60]);
    assert_eq!((gate.code, blind_spots(&gate.json())), (3, vec![]));
}

pub fn a_plan_that_misses_its_situation_does_not_count(cli: &FakeCli) {
    write_gate(cli, "membership", "valid", "valid");
    let gate = cli.run(GATE);
    let report = gate.json();
    assert_eq!(
        (gate.code, blind_spots(&report)),
        (3, vec!["Member joined a cluster that has data"])
    );
    assert_eq!(report["plans"][0]["result"], "not-tested");
}
