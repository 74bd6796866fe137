//! `keyquake gate --record`, and the gates that use its record.

use std::fs;

use nix::sys::signal::Signal;

use crate::blind_spots::{GATE, RECORD, SEVERAL_KEYS, blind_spots, only_trials, write_gate};
use crate::end_to_end::{Cli, array, assert_contains};
use crate::fake::Outcome;
use crate::fake_cli::FakeCli;

const LEAK: &str = "cleartext-values";

pub fn the_record_decides_the_form_and_no_candidate_changes_it(cli: &FakeCli) {
    write_gate(cli, "concurrency", "valid", "stale-read");
    let recorded = cli.run_scripted(&format!("{RECORD} old"), &only_trials(&[0, 1, 2]));
    assert_eq!(
        (recorded.code, blind_spots(&recorded.json())),
        (0, vec![SEVERAL_KEYS])
    );

    // This candidate is rejected, although both builds violate the weaker form in its gate.
    write_gate(cli, "concurrency", LEAK, "stale-read");
    assert_eq!(cli.run(GATE).code, 1);

    write_gate(cli, "concurrency", "valid", "stale-read");
    let gate = cli.run(&format!(
        "{GATE} --seed 7 --shard 1/1 --share share --job release"
    ));
    assert!(!gate.stderr.contains("on the previous release"));
    let merged = cli.run("merge share --results merged --job release --json");
    for output in [gate, merged] {
        let report = output.json();
        assert_eq!((output.code, blind_spots(&report)), (0, vec![SEVERAL_KEYS]));
        assert_eq!(report["record"]["trials"], recorded.json()["trials"]);
        assert!(
            array(&report["trials"])
                .iter()
                .all(|one| one["form"][0]["step"] == "one-key")
        );
    }
}

pub fn a_short_record_gives_the_form_to_start_with(cli: &FakeCli) {
    write_gate(cli, "concurrency", "valid", "stale-read");
    let stopped = cli
        .pause_after(&format!("{RECORD} old"), 3)
        .signal(Signal::SIGINT);
    assert_eq!(stopped.code, 3);
    let report = cli.run(GATE).json();
    assert_eq!(report["record"]["undecided"][0], "concurrency");
    assert_eq!(report["trials"][0]["form"][0]["step"], "one-key");
}

pub fn recorded_harm_passes_without_the_previous_release_and_other_harm_blocks(cli: &FakeCli) {
    write_gate(cli, "data-types", LEAK, LEAK);
    assert_eq!(
        cli.run_scripted(&format!("{RECORD} old"), &only_trials(&[0]))
            .code,
        0
    );
    let gate = cli.run_scripted(GATE, &only_trials(&[0]));
    assert_eq!(gate.code, 0);
    assert!(!gate.stderr.contains("on the previous release"));
    assert_eq!(gate.json()["compared"][0]["result"], "pre-existing");

    // The same symptom in every trial is a regression, which only the previous release's new trials can prove.
    cli.scene()
        .executable("new", format!("recording {LEAK}\nworse\n"));
    let script = [&[Outcome::ByPlan; 3][..], &[Outcome::Fail; 20]].concat();
    assert_eq!(cli.run_scripted(GATE, &script).code, 3);

    write_gate(cli, "data-types", "log-dir-not-synced", LEAK);
    assert_eq!(cli.run_scripted(GATE, &only_trials(&[0])).code, 3);
}

pub fn a_record_carries_over_but_excuses_no_fixed_bug(cli: &FakeCli) {
    write_gate(cli, "data-types", "valid", LEAK);
    assert_eq!(cli.run(&format!("{RECORD} old")).code, 0);
    assert_eq!(cli.run(GATE).code, 0);

    fs::rename(cli.path("new"), cli.path("old")).expect("the candidate");
    cli.scene()
        .executable("new", format!("recording {LEAK}\nagain\n"));
    let gate = cli.run(GATE);
    assert_eq!(
        (gate.code, &gate.json()["record"]["is_inherited"]),
        (1, &true.into())
    );

    // A build that has failed inherits nothing.
    fs::rename(cli.path("new"), cli.path("old")).expect("the candidate");
    cli.scene().executable("new", "recording valid\nlast\n");
    assert!(cli.run(GATE).json()["record"].is_null());
}

pub fn the_next_record_reports_what_is_new(cli: &FakeCli) {
    write_gate(cli, "data-types", LEAK, "valid");
    assert_eq!(cli.run(&format!("{RECORD} old")).code, 0);
    let night = cli.run(&format!("{RECORD} new"));
    let change = &night.json()["changes"][0];
    assert_eq!(
        (night.code, &change["id"], &change["is_new"]),
        (1, &"F-r2r9".into(), &true.into())
    );
    assert_contains(&cli.read("runs/gate/record.html"), "/report.html");
    assert_eq!(
        cli.run("findings accept F-r2r9 --reason issue-1 --known known.toml")
            .code,
        0
    );
    assert_eq!(cli.run(&format!("{RECORD} new")).code, 0);

    let gate = cli.run("gate gate.toml --binary old --previous-binary new");
    assert_contains(&gate.stdout, ": F-r2r9. No longer a cause: none.");
}

pub fn a_record_can_be_interrupted_continued_and_sharded(cli: &FakeCli) {
    write_gate(cli, "data-types', 'concurrency", "valid", "valid");
    let line = format!("{RECORD} old");
    let stopped = cli.pause_after(&line, 2).signal(Signal::SIGINT);
    assert_eq!((stopped.code, &stopped.json()["trials"]), (3, &2.into()));
    let continued = cli.run(&line).json();
    assert_eq!(
        continued["trials"].as_u64(),
        continued["added"].as_u64().map(|added| added + 2)
    );

    let mut added = 0;
    for (shard, merge_code) in [(1, 3), (2, 0)] {
        let output = cli.run(&format!(
            "{line} --results host{shard} --shard {shard}/2 --share share --job night"
        ));
        added += output.json()["added"].as_u64().expect("a number");
        let merged = cli.run("merge share --results merged --job night --json");
        assert_eq!(
            (output.code, merged.code, &merged.json()["trials"]),
            (0, merge_code, &added.into())
        );
    }
    let gate = cli.run(&format!("{GATE} --results merged")).json();
    assert_eq!(
        (
            &gate["record"]["trials"],
            array(&gate["record"]["undecided"]).len()
        ),
        (&added.into(), 0)
    );
}

pub fn a_script_or_a_short_time_records_nothing(cli: &FakeCli) {
    write_gate(cli, "data-types", "valid", "valid");
    let short = cli.run("gate gate.toml --record 1s");
    assert_eq!(short.code, 3);
    assert_contains(&short.stdout, "record for longer");
    cli.scene().executable("new", "#!/bin/sh\n");
    let script = cli.run(&format!("{RECORD} new"));
    assert_eq!(script.code, 2);
    assert_contains(&script.stderr, "cannot record a script");
    assert!(!cli.path("runs/.gate-record").exists());
}
