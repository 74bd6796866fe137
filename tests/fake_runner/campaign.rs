//! `keyquake campaign`: its deadline, and what it does after a kill, an inconclusive trial or a runner failure.

use nix::sys::signal::Signal;

use crate::end_to_end::campaign::{CAMPAIGN, COMMAND};
use crate::end_to_end::{self, Cli, array, assert_contains, string};
use crate::fake::Outcome;
use crate::fake_cli::FakeCli;

/// A campaign without a seeded bug. A trial takes 5 min 3 s, and starts only if at least 5 min 15 s remain until the
/// deadline.
const CLEAN: &str = r#"
format = 1
time = "5m"

[combine]
encryption = ["storage"]
faults = ["none"]
"#;

pub fn a_killed_campaign_leaves_no_trials_that_count(cli: &FakeCli) {
    cli.write("campaign.toml", CAMPAIGN);
    cli.pause_after(COMMAND, 0).signal(Signal::SIGKILL);
    // The campaign's HTML page exists even though the campaign was killed, because it is written while the campaign
    // runs.
    assert_contains(
        &cli.campaign_page("html"),
        "keyquake campaign campaign.toml",
    );
    end_to_end::a_bug_is_one_finding_until_it_is_accepted(cli);
}

pub fn trials_start_until_the_deadline(cli: &FakeCli) {
    cli.write("campaign.toml", CLEAN);
    // The third round of trials would start at 10 min 6 s, so it runs only if the deadline is after 15 min 21 s.
    for (time, rounds) in [("15m20s", 2), ("15m22s", 3)] {
        let start = cli.time();
        let campaign = cli.run(&format!(
            "campaign campaign.toml --time {time} --parallel 2 --seed 1 --json"
        ));
        assert_eq!(campaign.code, 0);
        let trials = &campaign.json()["trials"];
        assert_eq!(trials["valid"], 2 * rounds);
        assert_eq!(trials["side_by_side"], 2);
        assert_eq!(cli.time().duration_since(start).as_secs(), 303 * rounds);
    }
}

pub fn an_inconclusive_trial_is_repeated_alone(cli: &FakeCli) {
    cli.write("campaign.toml", CLEAN);
    let line = "campaign campaign.toml --time 16m --parallel 2 --seed 1 --json";
    let campaign = cli.run_scripted(line, &[Outcome::Inconclusive]);
    assert_eq!(campaign.code, 0);
    let summary = campaign.json();
    assert_eq!(summary["trials"]["inconclusive"], 0);
    let trials = array(&summary["all_trials"]);
    let inconclusive = trials
        .iter()
        .find(|trial| trial["verdict"] == "inconclusive");
    let id = &inconclusive.expect("the first attempt is listed")["id"];
    assert_eq!(array(&summary["flaky"]), std::slice::from_ref(id));

    let notes = trials.iter().map(|trial| {
        let note = cli.read(&format!("runs/{}/trial.json", string(&trial["id"])));
        serde_json::from_str::<serde_json::Value>(&note).expect("JSON")
    });
    let repeats: Vec<_> = notes.filter(|note| note["repeats"] == *id).collect();
    assert_eq!(repeats.len(), 1);
    assert_eq!(repeats[0]["side_by_side"], 1);
}

pub fn a_plan_that_the_file_now_excludes_is_not_repeated(cli: &FakeCli) {
    for (results, nodes, is_repeated) in [("same", 3, true), ("changed", 5, false)] {
        let line =
            format!("campaign campaign.toml --time 6m --parallel 2 --results {results} --json");
        // There is no time to repeat the inconclusive trial.
        cli.write("campaign.toml", CLEAN);
        cli.run_scripted(&line, &[Outcome::Inconclusive]);
        cli.write("campaign.toml", &format!("{CLEAN}nodes = [{nodes}]"));
        let summary = cli.run(&line).json();
        assert_eq!(array(&summary["flaky"]).len(), usize::from(is_repeated));
    }
}

pub fn a_failing_runner_ends_the_campaign_early(cli: &FakeCli) {
    cli.write("campaign.toml", CAMPAIGN);
    let start = cli.time();
    let line = "campaign campaign.toml --time 8h --parallel 1 --seed 1 --json";
    let campaign = cli.run_scripted(line, &[Outcome::Fail; 100]);
    assert_eq!(campaign.code, 3);
    let summary = campaign.json();
    assert_eq!(summary["verdict"], "inconclusive");
    let trials = &summary["trials"];
    assert_eq!(trials["all"], trials["failed"]);
    // Without backoff there would be 180 attempts.
    assert!(trials["all"].as_u64().expect("a number") < 40, "{trials}");
    let reason = "consecutive trials failed to run; last error: scripted failure";
    assert_contains(string(&summary["lacks"][0]), reason);
    // The campaign gives up at the first failure that occurs once 5% of its time has elapsed.
    let minutes = cli.time().duration_since(start).as_mins();
    assert!((24..=25).contains(&minutes), "{minutes}");

    assert_contains(&cli.campaign_page("html"), reason);
    let coverage = cli.run("campaign campaign.toml --coverage --json");
    assert_eq!(coverage.json()["pairs"], 0);
}

pub fn a_brief_runner_failure_does_not_end_the_campaign(cli: &FakeCli) {
    cli.write("campaign.toml", CLEAN);
    // Seven trials fail in total, but a campaign gives up only after six consecutive failures.
    let mut script = [Outcome::Fail; 8];
    script[5] = Outcome::ByPlan;
    let line = "campaign campaign.toml --time 51m --parallel 1 --seed 1 --json";
    let summary = cli.run_scripted(line, &script).json();
    assert_eq!(summary["trials"]["failed"], 7);
    assert_eq!(summary["trials"]["valid"], 3);
    assert_contains(string(&summary["lacks"][0]), "7 of 10 trials failed to run");
}

pub fn a_violation_that_was_not_repeated_is_a_gap(cli: &FakeCli) {
    cli.scene().executable("server", "recording two-outages\n");
    cli.write("campaign.toml", &format!("binary = ['./server']{CLEAN}"));
    let campaign = cli.run_scripted(
        "campaign campaign.toml --time 6m --parallel 3 --seed 1 --json",
        &[Outcome::Valid; 2],
    );
    assert_eq!(campaign.code, 3);
    assert_eq!(campaign.json()["trials"]["valid"], 2);
    assert_contains(string(&campaign.json()["lacks"][0]), "no time to repeat");
}

pub fn a_release_without_a_binary_is_no_gap(cli: &FakeCli) {
    cli.scene()
        .executable("server", "recording valid-encrypted\n");
    cli.write("campaign.toml", &format!("{CLEAN}release = ['6f', '6d']"));
    let line = "campaign campaign.toml --time 6m --parallel 1 --json";
    assert_eq!(cli.run("campaign --system elastickv").code, 2);
    assert_eq!(cli.run(&format!("{line} --binary ./missing")).code, 2);
    assert_eq!(cli.run(&format!("{line} --binary ./server")).code, 0);
}

pub fn the_example_runs_without_a_file_and_counts_only_evidence(cli: &FakeCli) {
    assert_eq!(cli.run("campaign").code, 2);
    let summary = cli
        .run("campaign --system reference --time 1m --parallel 1 --seed 1 --json")
        .json();
    assert_contains(
        string(&summary["command"]),
        "campaign --system reference --time 1m",
    );
    // The recording that replaces this trial has no crash.
    assert_eq!(summary["all_trials"][0]["kind"], "rotation-crashes");
    assert_eq!(summary["situations"][0]["id"], "leader-kill-in-rotation");
    assert_eq!(summary["situations"][0]["state"], "never-reached");
    assert_contains(
        &cli.campaign_page("html"),
        "1 trial aimed at it, but it did not occur",
    );
}

pub fn an_interrupted_campaign_is_not_valid(cli: &FakeCli) {
    cli.write("campaign.toml", CLEAN);
    let line = "campaign campaign.toml --time 8h --parallel 1 --seed 1 --json";
    let campaign = cli.pause_after(line, 3).signal(Signal::SIGTERM);
    assert_eq!(campaign.code, 3);
    assert_contains(string(&campaign.json()["lacks"][0]), "interrupted");
}
