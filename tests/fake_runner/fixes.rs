//! Reproducers, proofs and the life of a finding over several campaigns.

use keyquake_test_support::run_dirs;
use nix::sys::signal::Signal;
use serde_json::Value;

use crate::end_to_end::campaign::CAMPAIGN;
use crate::end_to_end::{Cli, array, assert_contains, string};
use crate::fake::Outcome;
use crate::fake_cli::FakeCli;
use crate::regressions::{command, write_binary};

const BUGGY: &str = "recording kek-in-log";
const FIXED: &str = "recording valid-encrypted";

/// Runs a campaign on a build with a bug until it has a reproducer, and returns the finding's ID.
fn first_night(cli: &FakeCli) -> String {
    write_binary(cli, BUGGY);
    let summary = cli.run(&command("6m")).json();
    let finding = &summary["open"][0];
    assert_eq!(
        finding["investigation"]["reproducers"][0]["frequency"]["shown"],
        5
    );
    string(&finding["id"]).to_owned()
}

fn night(cli: &FakeCli, build: &str, name: &str, time: &str) -> Value {
    write_binary(cli, &format!("{build}\n{name}"));
    cli.run(&format!("{} --build-name {name}", command(time)))
        .json()
}

pub fn a_proof_needs_the_bug_on_the_old_build_and_none_on_the_new(cli: &FakeCli) {
    let id = first_night(cli);
    for (name, text) in [
        ("fixed", FIXED),
        ("wrong", "recording kek-in-log\nwrong"),
        ("other", "recording cleartext-values"),
    ] {
        cli.scene().executable(name, text);
    }
    let prove = |new: &str, old: &str| {
        cli.run(&format!(
            "replay {id} --binary {new} --previous-binary {old} --parallel 2"
        ))
    };
    let runs = run_dirs(&cli.path("runs")).len();
    let proven = prove("fixed", "store");
    assert_eq!((proven.code, run_dirs(&cli.path("runs")).len()), (0, runs));
    assert_contains(&proven.stdout, "| 3 of 3, extent 3 | 0 of 14 |");
    assert_eq!(cli.read(&format!("runs/proofs/{id}.md")), proven.stdout);
    for (new, old, code, text) in [
        ("wrong", "store", 1, "remains"),
        ("other", "store", 1, "is new"),
        (
            "fixed",
            "other",
            3,
            "the previous build showed it in only 0 of",
        ),
    ] {
        let rejected = prove(new, old);
        assert_eq!(rejected.code, code);
        assert_contains(&rejected.stdout, text);
    }
    assert_eq!(prove("store", "store").code, 2);
    cli.assert_no_leftovers();
}

pub fn a_fix_is_proven_on_a_later_night_and_its_return_is_not_accepted(cli: &FakeCli) {
    let id = first_night(cli);
    cli.run(&format!(
        "findings accept {id} --reason old --known known.toml"
    ));
    assert_eq!(
        night(cli, BUGGY, "b", "1m")["known"][0]["investigation"]["check"]["result"],
        "present"
    );
    assert!(array(&night(cli, FIXED, "c", "1m")["fixed"]).is_empty());
    assert_contains(&cli.run("findings").stdout, "not tested on c");
    assert_eq!(night(cli, FIXED, "c", "20m")["fixed"][0], *id);
    assert_contains(&cli.run("findings").stdout, "fixed in c");

    let back = night(cli, BUGGY, "d", "1m");
    assert_eq!(
        (&back["verdict"], &back["open"][0]["id"]),
        (&"violated".into(), &id.as_str().into())
    );
    let accept = |reason| {
        cli.run(&format!(
            "findings accept {id} --reason {reason} --known known.toml"
        ))
        .code
    };
    assert_eq!((accept("old"), accept("again")), (2, 0));
    assert!(array(&night(cli, BUGGY, "d", "1m")["open"]).is_empty());
}

pub fn a_killed_campaign_leaves_its_search_and_its_notification_to_the_next(cli: &FakeCli) {
    cli.write(
        "campaign.toml",
        &format!("on-new = '. ./notify.sh'{CAMPAIGN}"),
    );
    cli.write(
        "notify.sh",
        "while IFS= read -r line; do echo \"$line\"; done >> reports.md",
    );
    cli.pause_after(&command("10m"), 8).signal(Signal::SIGKILL);
    assert!(!cli.path("reports.md").exists());
    assert_eq!(
        std::fs::read_dir(cli.path("runs/.campaign/searches/reference"))
            .expect("searches")
            .count(),
        1
    );
    cli.run(&command("10m"));
    assert_eq!(
        cli.read("reports.md")
            .matches("**Needs:** no fault")
            .count(),
        1
    );
}

pub fn replays_run_concurrently_and_skip_trials_that_check_nothing(cli: &FakeCli) {
    let id = first_night(cli);
    let line = format!("replay {id} --binary store --times 3 --parallel 1");
    let paused = cli.pause_after(&line, 1);
    let second = cli.run_scripted(&line, &[Outcome::Inconclusive]);
    assert_contains(&second.stdout, "reproduced in 2 of 2 trials");
    assert_contains(
        &second.stdout,
        "1 more trial could not have shown the finding: ",
    );
    assert_eq!((second.code, paused.resume().code), (0, 0));
}
