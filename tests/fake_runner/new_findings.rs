//! The `on-new` command of a campaign, and `--until-found`.

use std::path::Path;

use serde_json::Value;

use crate::end_to_end::campaign::CAMPAIGN;
use crate::end_to_end::{Cli, assert_contains, string};
use crate::fake_cli::FakeCli;

const COMMAND: &str =
    "campaign campaign.toml --time 10m --parallel 1 --seed 1 --until-found --json";

/// An `on-new` command that records its environment and its standard input, using only shell builtins.
const RECORD: &str = r#"
echo "$KEYQUAKE_FINDING|$KEYQUAKE_FOLDER|$KEYQUAKE_SENTENCE" >> notified
while IFS= read -r line; do echo "$line"; done > report.md
"#;

fn write_campaign(cli: &FakeCli, script: &str) {
    cli.write(
        "campaign.toml",
        &format!("on-new = \". ./notify.sh\"{CAMPAIGN}"),
    );
    cli.write("notify.sh", script);
}

pub fn a_new_finding_is_reported_once_and_can_end_the_campaign(cli: &FakeCli) {
    write_campaign(cli, RECORD);
    let campaign = cli.run(COMMAND);
    assert_eq!(campaign.code, 1);
    let summary = campaign.json();
    assert_eq!(summary["trials"]["all"], 1);
    let id = string(&summary["open"][0]["id"]);
    let notified = cli.read("notified");
    let fields: Vec<&str> = notified.trim_end().split('|').collect();
    let [finding, directory, sentence] = fields[..] else {
        panic!("expected one notification: {notified}");
    };
    assert_eq!(finding, id);
    assert!(
        Path::new(directory).join("report.html").is_file(),
        "{directory}"
    );
    assert!(sentence.starts_with("ENC-KEYS-SECRET "), "{sentence}");
    assert_contains(&cli.read("report.md"), "**To reproduce**");

    // Each log line starts with the time of day.
    let mut lines = campaign.stderr.lines();
    let line = lines.find(|line| line.contains("new finding") && line.contains(id));
    let (time, message) = line
        .and_then(|line| line.split_once(' '))
        .expect("a log line");
    assert!(
        time.len() == 8 && message.starts_with("new finding"),
        "{time} {message}"
    );

    // The campaign's page links to the run.
    let run = string(&summary["all_trials"][0]["id"]);
    let page = cli.campaign_page("html");
    assert_contains(&page, &format!("<a href=\"../{run}/report.html\">"));
    assert_contains(&page, "keyquake campaign campaign.toml");
    let json: Value = serde_json::from_str(&cli.campaign_page("json")).expect("JSON");
    assert_eq!(json["format"], 1);
    assert_eq!(json["all_trials"], summary["all_trials"]);

    // The finding is not new to the next campaign, which therefore uses all of its time.
    let next = cli.run(&COMMAND.replace("10m", "30s"));
    assert_eq!(next.json()["trials"]["all"], 2);
    assert_eq!(cli.read("notified"), notified);
}

pub fn a_failing_notification_command_is_a_warning(cli: &FakeCli) {
    write_campaign(cli, "echo no mail today\nexit 3\n");
    let campaign = cli.run(COMMAND);
    assert_eq!(campaign.code, 1);
    assert_contains(&campaign.stderr, "exit status: 3: no mail today");
}
