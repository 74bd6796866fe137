//! `keyquake replay` and `shrink`: bugs that need a fault, time limits, missed bugs and runner failures.

use keyquake::Plan;

use crate::end_to_end::repeat::store_finding;
use crate::end_to_end::{Cli, assert_contains};
use crate::fake::Outcome;
use crate::fake_cli::FakeCli;

/// A plan with the seeded bug `stale-read`, which the fake runner reproduces only if the plan contains the partition.
const STALE_READ: &str = r#"
format = 1
seed = 1
time = "12s"
faults = [
  { at = "1s", for = "1s", fault = "pause", target = "n2" },
  { at = "4s", for = "1s", fault = "partition-one", target = "n1" },
  { at = "7s", for = "1s", fault = "kill", target = "n3" },
]

[cluster]
system = "reference"
nodes = 3
bugs = ["stale-read"]

[[workloads]]
name = "register"

[must]
show = "F-9ma1"
"#;

/// Shrinks [`STALE_READ`], and returns the standard output and the names of the remaining faults.
fn shrink(cli: &FakeCli, options: &str) -> (String, Vec<&'static str>) {
    cli.write("plan.toml", STALE_READ);
    let shrink = cli.run(&format!("shrink plan.toml --out small.toml {options}"));
    assert_eq!(shrink.code, 0);
    let plan = Plan::parse(&cli.read("small.toml")).expect("a valid plan");
    let faults = plan.faults.iter().map(|fault| fault.kind.name);
    (shrink.stdout, faults.collect())
}

pub fn shrink_keeps_the_fault_that_the_bug_needs(cli: &FakeCli) {
    let (_, faults) = shrink(cli, "--parallel 2");
    assert_eq!(faults, ["partition-one"]);
}

pub fn shrink_continues_after_plans_that_cannot_start(cli: &FakeCli) {
    cli.write("plan.toml", STALE_READ);
    // The first six trials measure the original plan.
    let script = [&[Outcome::ByPlan; 6][..], &[Outcome::Fail; 4]].concat();
    let shrink = cli.run_scripted("shrink plan.toml --parallel 1", &script);
    assert_eq!(shrink.code, 0);
    assert_contains(&shrink.stdout, "with the shrunk plan");
}

pub fn shrink_stops_at_its_time_limit(cli: &FakeCli) {
    // Six trials of 15 s reproduce the finding, and no time remains for a cut or a measurement.
    let (stdout, faults) = shrink(cli, "--parallel 6 --time 25s");
    assert_eq!(faults, ["pause", "partition-one", "kill"]);
    assert_contains(
        &stdout,
        "in 6 of 6 trials of the search with the unchanged plan; total trials: 6\n",
    );
    assert_contains(&stdout, "ran out of time");

    let too_short = cli.run("shrink plan.toml --time 1s");
    assert_eq!(too_short.code, 3);
    assert_contains(
        &too_short.stdout,
        "no trial finished with the unchanged plan",
    );
}

pub fn replay_counts_the_trials_that_reproduce_the_finding(cli: &FakeCli) {
    let id = store_finding(cli);
    let script = [
        Outcome::Valid,
        Outcome::ByPlan,
        Outcome::Valid,
        Outcome::Valid,
    ];
    let line = format!("replay {id} --parallel 3 --json");
    let rate = cli
        .run_scripted(&format!("{line} --times 5"), &script)
        .json();
    assert!(rate["shown"] == 2 && rate["trials"] == 5, "{rate}");
    let found = cli
        .run_scripted(&format!("{line} --until-found"), &script)
        .json();
    assert!(found["shown"] == 1 && found["trials"] == 2, "{found}");
}

pub fn replay_gives_up_after_three_runner_failures(cli: &FakeCli) {
    let line = format!("replay {} --times 8 --parallel 2", store_finding(cli));
    assert_eq!(cli.run_scripted(&line, &[Outcome::Fail; 2]).code, 0);
    let failed = cli.run_scripted(&line, &[Outcome::Fail; 3]);
    assert_eq!(failed.code, 4);
    let reason = "3 consecutive trials had no verdict; last error: scripted failure";
    assert_contains(&failed.stderr, reason);
}
