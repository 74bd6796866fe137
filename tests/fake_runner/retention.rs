//! `keep`, and what remains known about the trials that it deletes.

use std::fs;

use keyquake_results::disk_bytes;
use keyquake_test_support::run_dirs;

use crate::end_to_end::campaign::{CAMPAIGN, COMMAND};
use crate::end_to_end::{Cli, array, assert_contains, string};
use crate::fake_cli::FakeCli;

pub fn a_campaign_stays_within_keep_and_forgets_nothing(cli: &FakeCli) {
    cli.write("campaign.toml", CAMPAIGN);
    cli.run(COMMAND);
    let keep = 12 * disk_bytes(&run_dirs(&cli.path("runs"))[0]);
    cli.write(
        "campaign.toml",
        &format!("keep = '{}kB'{CAMPAIGN}", keep / 1000),
    );
    let summary = cli
        .run("campaign campaign.toml --time 7m --parallel 2 --seed 2 --json")
        .json();
    assert!(
        array(&summary["all_trials"]).len() >= 60,
        "{}",
        summary["trials"]
    );
    assert!(disk_bytes(&cli.path("runs")) <= keep + keep / 10 && summary["over_keep"].is_null());
    let known = || {
        [
            "findings --json",
            "campaign campaign.toml --coverage --json",
        ]
        .map(|line| cli.run(line).json())
    };
    let before = known();
    assert_eq!(
        before[0][0]["count"],
        array(&summary["all_trials"]).len() + 2
    );
    fs::remove_dir_all(cli.path("runs/.campaign")).expect("the ledger exists");
    assert_eq!(known(), before);
}

pub fn the_summary_says_what_exceeds_keep(cli: &FakeCli) {
    cli.write("campaign.toml", &format!("keep = '1kB'{CAMPAIGN}"));
    cli.run(COMMAND);
    assert_contains(&cli.campaign_page("md"), "the runs that findings need");
}

pub fn a_finding_uses_another_run_once_its_shortest_is_deleted(cli: &FakeCli) {
    cli.write("campaign.toml", CAMPAIGN);
    cli.run(COMMAND);
    let shortest = || string(&cli.run("findings --json").json()[0]["shortest"]).to_owned();
    let first = shortest();
    assert_eq!(cli.run(&format!("delete {first} --with-findings")).code, 0);
    let second = shortest();
    assert!(second != first && cli.path("runs").join(second).is_dir());
    assert_eq!(cli.run("findings --json").json()[0]["count"], 2);
}
