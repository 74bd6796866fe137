//! `keyquake campaign` and `keyquake findings`: a seeded bug is reported as a single finding until that finding is
//! accepted.

use std::fs;

use keyquake_test_support::run_dirs;

use super::{Cli, array, assert_contains, string};

/// A campaign in which every trial finds the same bug.
pub const CAMPAIGN: &str = r#"
format = 1
time = "5s"
known = "known.toml"

[combine]
encryption = ["storage"]
faults = ["none"]
bug = ["kek-in-log"]
"#;

/// The command that runs the campaign. Its time limit allows two concurrent trials, but not a third.
pub const COMMAND: &str = "campaign campaign.toml --time 21s --parallel 2 --seed 1 --json";

/// Before calling this, write [`CAMPAIGN`] to `campaign.toml`. The results directory must not contain earlier trials of
/// this campaign.
pub fn a_bug_is_one_finding_until_it_is_accepted(cli: &impl Cli) {
    let first = cli.run(COMMAND);
    assert_eq!(first.code, 1);
    let summary = first.json();
    assert_eq!(summary["trials"]["violated"], 2);
    assert_eq!(array(&summary["open"]).len(), 1);
    cli.assert_no_leftovers();

    // The command for repeating a trial refers to the trial's final run directory.
    let runs = run_dirs(&cli.path("runs"));
    assert_eq!(runs.len(), 2);
    for run in runs {
        let command = format!("keyquake run --plan {}", run.join("plan.toml").display());
        for file in ["report.html", "run.json"] {
            let text = fs::read_to_string(run.join(file)).expect("a stored file");
            assert!(text.contains(&command), "{command} is not in {file}");
        }
    }

    let findings = cli.run("findings --json").json();
    assert_eq!(array(&findings).len(), 1);
    assert_eq!(array(&findings[0]["trials"]).len(), 2);
    let id = string(&findings[0]["id"]);
    let report = cli.run(&format!("findings show {id} --markdown"));
    assert_eq!(report.code, 0);
    for part in [
        "# Unwrapped key on disk",
        "**Severity:** exposure",
        "[ENC-KEYS-SECRET (Key secrecy)]",
        "bugs = [\"kek-in-log\"]",
    ] {
        assert_contains(&report.stdout, part);
    }

    let accept = format!("findings accept {id} --reason issue-1 --known known.toml");
    assert_eq!(cli.run(&accept).code, 0);
    let second = cli.run(COMMAND);
    assert_eq!(second.code, 0);
    assert_eq!(second.json()["known"][0]["id"], id);

    // The ledger can be rebuilt from the run directories.
    fs::remove_dir_all(cli.path("runs/.campaign")).expect("the ledger exists");
    let rebuilt = cli.run("findings --json").json();
    assert_eq!(array(&rebuilt[0]["trials"]).len(), 4);
}
