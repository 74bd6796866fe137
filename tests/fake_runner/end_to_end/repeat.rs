//! `keyquake replay`, `shrink`, `bisect` and `findings pin`: a seeded bug is reproduced, reduced to a smaller plan, and
//! traced to the release that introduced it.

use std::fs;
use std::path::Path;

use keyquake_test_support::run_dirs;

use super::{Cli, assert_contains, string};

/// A plan that can be shrunk. Its seeded bug makes followers drop writes even without the faults, and with either
/// workload. It has no registers, because a dropped write leaves no trace once it is overwritten.
pub const PLAN: &str = r#"
format = 1
seed = 1
time = "7s"
faults = [
  { at = "1s", for = "1s", fault = "pause", target = "n2" },
  { at = "4s", fault = "transfer", target = "n1" },
]

[cluster]
system = "reference"
nodes = 3
release = "6d"
bugs = ["drops-writes-from-6d"]

[[workloads]]
name = "counter"
rate = 100.0

[[workloads]]
name = "append"
rate = 100.0
"#;

/// Stores a violated run of [`PLAN`], and returns the ID of its finding.
pub fn store_finding(cli: &impl Cli) -> String {
    cli.store_run_that_drops_writes();
    // If one of the last writes is dropped, the state also contradicts the log, which is a second and rare finding.
    let findings = cli.run("findings --json").json();
    let mut findings = findings.as_array().expect("a list").iter();
    let finding = findings.find(|finding| finding["signature"] == "disks: replicas differ");
    string(&finding.expect("the replicas diverge")["id"]).to_owned()
}

pub fn a_finding_is_replayed_shrunk_and_bisected(cli: &impl Cli) {
    let id = store_finding(cli);
    replay(cli, &id);
    shrink(cli, &id);
    bisect(cli, &id);
    pin(cli, &id);
    cli.assert_no_leftovers();
}

fn replay(cli: &impl Cli, id: &str) {
    let rate = cli.run("replay latest --times 2 --json").json();
    assert!(rate["shown"] == 2 && rate["trials"] == 2, "{rate}");

    // The first trial that reproduces the finding ends the replay, and its run is kept.
    let found = cli.run(&format!("replay {id} --until-found --json")).json();
    assert_eq!(found["shown"], 1);
    let run = Path::new(string(&found["run"]));
    assert!(run.join("report.html").is_file());
    fs::remove_dir_all(run).expect("the run exists");

    let without_bug = cli.run(&format!("replay {id} --release 6b --times 1"));
    let hint = format!("try      the finding may be rare; `keyquake replay {id} --until-found`");
    assert_contains(&without_bug.stdout, &hint);
}

fn shrink(cli: &impl Cli, id: &str) {
    // The default concurrency depends on the host, and affects which candidate plans are tried within the limit of 40
    // trials.
    let shrink = format!("shrink {id} --trials 40 --parallel 6 --out small.toml");
    assert_eq!(cli.run(&shrink).code, 0);
    let plan = cli.read("small.toml");
    assert!(
        plan.starts_with(&format!("# Reproduces {id} in ")),
        "{plan}"
    );
    assert!(!plan.contains("faults"), "{plan}");
    assert_eq!(plan.matches("[[workloads]]").count(), 1, "{plan}");
    let replay = cli.run("replay small.toml --times 1 --json");
    assert_eq!(replay.json()["finding"], id);
    // One run of the small plan is kept, in addition to the original run.
    assert_eq!(run_dirs(&cli.path("runs")).len(), 2);

    let again = cli.run(&shrink);
    assert_eq!(again.code, 2);
    assert_contains(&again.stderr, "already exists");
}

fn bisect(cli: &impl Cli, id: &str) {
    let introduced = cli.run(&format!("bisect {id} --release 6b,6c,6d,6e --json"));
    assert_eq!(introduced.json()["first"], "6d");
    // With the releases in reverse order, the bug appears to have been fixed.
    let fixed = cli.run(&format!("bisect {id} --fixed --release 6e,6d,6c --json"));
    assert_eq!(fixed.json()["first_without"], "6c");
}

fn pin(cli: &impl Cli, id: &str) {
    let pin = format!("findings pin {id} plans/kept.toml --on 6d --valid-from 6e");
    assert_eq!(cli.run(&pin).code, 0);
    // The pinned plan records the reproduction rate that `shrink` measured. `replay` derives its number of trials from
    // that rate.
    let pinned = cli.read("plans/kept.toml");
    let (plan, _) = pinned.split_once("[must.frequency]").expect("a frequency");
    assert_eq!(cli.run("replay plans/kept.toml").code, 0);
    let always = format!("{plan}[must.frequency]\nshown = 10\ntrials = 10\n");
    cli.write("always.toml", &always);
    let not_fixed = cli.run("replay always.toml --release 6e --json");
    assert_eq!(not_fixed.code, 1);
    assert_eq!(not_fixed.json()["trials"], 2);

    // `bisect` also uses the rate, to decide when to give up on a build that should have the bug.
    let rare = format!("{plan}[must.frequency]\nshown = 3\ntrials = 10\n");
    cli.write("rare.toml", &rare);
    let absent = cli.run("bisect rare.toml --release 6b,6c");
    assert_contains(&absent.stderr, "reproduced in 0 of 16 trials");

    let unordered = cli.run("replay plans/kept.toml --release main");
    assert_eq!(unordered.code, 2);
    assert_contains(&unordered.stderr, "older or newer than `6e`");
    let pin_unordered = format!("findings pin {id} other.toml --valid-from main");
    assert_eq!(cli.run(&pin_unordered).code, 2);
}
