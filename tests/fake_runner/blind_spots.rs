//! `keyquake gate` with plans that old bugs weaken.

use serde_json::Value;

use crate::end_to_end::{Cli, array, assert_contains, string};
use crate::fake::Outcome;
use crate::fake_cli::FakeCli;

const ALONE: &str = "gate gate.toml --json --parallel 1";
pub const GATE: &str = "gate gate.toml --json --parallel 1 --previous-binary old";
pub const RECORD: &str = "gate gate.toml --json --parallel 1 --record 2m --binary";
pub const SEVERAL_KEYS: &str = "Concurrent updates of several keys";

pub fn write_gate(cli: &FakeCli, plan: &str, candidate: &str, previous: &str) {
    cli.scene()
        .executable("new", format!("recording {candidate}\nnew\n"));
    cli.scene()
        .executable("old", format!("recording {previous}\nold\n"));
    cli.write("gate.toml", &format!("format = 1\nbinary = ['new']\nknown = 'known.toml'\n[gate]\nsuite = ['{plan}']\nlimit = '5m'\n"));
}

/// Returns a script in which only these trials show the bug of their build.
pub fn only_trials(positions: &[usize]) -> [Outcome; 60] {
    std::array::from_fn(|at| {
        if positions.contains(&at) {
            Outcome::ByPlan
        } else {
            Outcome::Valid
        }
    })
}

pub fn blind_spots(report: &Value) -> Vec<&str> {
    array(&report["blind_spots"])
        .iter()
        .map(|one| string(&one["what"]))
        .collect()
}

pub fn without_a_record_the_candidate_starts_with_the_strongest_form(cli: &FakeCli) {
    write_gate(cli, "concurrency", "stale-read", "stale-read");
    // The third trial runs the weaker form, and the next two confirm that the bug is old.
    let gate = cli.run_scripted(GATE, &only_trials(&[0, 1, 3, 4]));
    let report = gate.json();
    assert_eq!((gate.code, blind_spots(&report)), (0, vec![SEVERAL_KEYS]));
    let forms = array(&report["trials"])
        .iter()
        .map(|one| one["form"][0]["step"].as_str());
    assert_eq!(
        Vec::from_iter(forms),
        [None, Some("one-key"), Some("one-key")]
    );
    let reason = format!(
        "the previous release has {}",
        string(&report["blind_spots"][0]["finding"])
    );
    for file in ["gate.html", "junit.xml"] {
        assert_contains(&cli.read(&format!("runs/gate/{file}")), &reason);
    }

    // What an earlier gate has learned about the previous release weakens nothing.
    cli.scene().executable("new", "recording valid\nnewer\n");
    let fixed = cli.run(GATE);
    assert!(!fixed.stderr.contains("on the previous release"));
    assert_eq!((fixed.code, blind_spots(&fixed.json())), (0, vec![]));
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
    cli.run_scripted(&format!("{RECORD} old"), &only_trials(&[0, 1, 2]));
    assert_eq!(cli.run_scripted(GATE, &only_trials(&[0])).code, 3);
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
