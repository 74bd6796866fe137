//! Generates the sample output in the manual from recorded runs. `scripts/tables.sh` updates the pages.

use keyquake_results::escape::markdown::code_block;
use keyquake_test_support::manual::check_generated;
use keyquake_test_support::recorded;

use crate::end_to_end::Cli;
use crate::fake_cli::FakeCli;

const RESULTS: &str = "results/runs";

/// Every host supports these faults, so the trials are the same everywhere.
const CAMPAIGN: &str = r#"
format = 1
time = "20s"

[combine]
protocol = ["resp"]
faults = ["kill"]
bug = ["none", "none", "log-dir-not-synced"]
"#;

pub fn the_manual_shows_current_output(_: &FakeCli) {
    check_generated("recorded", |_, _, name| {
        let output = sample(&FakeCli::new(), name);
        code_block("text", output.trim_end()) + "\n"
    });
}

fn sample(cli: &FakeCli, name: &str) -> String {
    let of_recording = |recording: &str, line: &str| {
        recorded::unpack(recording, &cli.path(RESULTS));
        on_terminal(cli, line)
    };
    match name {
        "valid run" => of_recording("valid-rejected-steps", "check latest"),
        "violated run" => of_recording("stale-read", "check latest"),
        "NATS finding" => of_recording("nats-restart", "findings show F-k6vk"),
        "campaign" => {
            cli.write("nightly.toml", CAMPAIGN);
            let line = "campaign nightly.toml --time 3m --parallel 1 --seed 1";
            let summary = on_terminal(cli, line);
            // The remaining sections depend on the faults that the host supports.
            let (start, _) = summary
                .split_once("Situations not reached")
                .expect("a section");
            format!("{start}…")
        }
        "gate" => {
            cli.scene()
                .executable("new", "recording cleartext-values-rotate-raft\n");
            cli.scene().executable("old", "recording valid-encrypted\n");
            let file = "format = 1\nsystem = \"elastickv\"\n[gate]\nsuite = [\"data-types\"]\n";
            cli.write("gate.toml", file);
            let line = "gate gate.toml --binary new --previous-binary old --parallel 2";
            on_terminal(cli, line)
        }
        _ => panic!("there is no sample `{name}`"),
    }
}

/// Returns what a command prints to a terminal, without colors, and with paths relative to the working directory.
fn on_terminal(cli: &FakeCli, line: &str) -> String {
    let mut command = cli.command(line);
    command.env_remove("KEYQUAKE_RESULTS");
    command.envs([("CLICOLOR_FORCE", "1"), ("COLUMNS", "100"), ("TZ", "UTC")]);
    let output = cli.output(command);
    assert!(output.code <= 1, "`{line}` exited with {}", output.code);
    console::strip_ansi_codes(&output.stdout).replace(&cli.path("").display().to_string(), "")
}
