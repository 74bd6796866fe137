//! `keyquake merge`: a campaign shard uploads its results to a shared directory, and another host merges them.

use std::fs;
use std::path::{Path, PathBuf};

use keyquake_test_support::run_dirs;

use super::{Cli, assert_contains, string};

const CAMPAIGN: &str = r#"
format = 1
time = "6s"
share = "share"

[combine]
encryption = ["storage"]
faults = ["none"]
bug = ["kek-in-log"]
"#;

pub fn a_shard_uploads_its_results_and_another_host_merges_them(cli: &impl Cli) {
    cli.write("nightly.toml", CAMPAIGN);
    let mut command = cli.command("campaign nightly.toml --time 22s --parallel 1");
    // Act as the second task of a two-task Slurm array.
    command
        .env("SLURM_ARRAY_TASK_ID", "1")
        .env("SLURM_ARRAY_TASK_COUNT", "2")
        .env("SLURM_ARRAY_TASK_MIN", "0")
        .env("SLURM_ARRAY_JOB_ID", "77");
    let shard = cli.output(command);
    assert_eq!(shard.code, 1);
    assert_contains(
        &shard.stderr,
        "shard 1/2 (from SLURM_ARRAY_TASK_ID) of job nightly-77",
    );

    let merge = "merge share --results merged --json";
    let merged = cli.run(merge);
    assert_eq!(merged.code, 1);
    let report = merged.json();
    let job = &report["jobs"][0];
    assert_eq!(job["trials"]["all"], 1);
    assert_eq!(job["lacks"][0], "1 of 2 shards never started (2)");
    assert_eq!(job["shards"][0]["state"], "done");

    // The merged results have the same finding and run as the host that ran the trial.
    let original = run_dirs(&cli.path("runs")).remove(0);
    let downloaded = run_dirs(&cli.path("merged")).remove(0);
    assert_eq!(original.file_name(), downloaded.file_name());
    let history = |run: &Path| fs::read(run.join("history.kqh")).expect("a history");
    assert!(history(&original) == history(&downloaded));
    let finding = |results: &str| {
        let findings = cli.run(&format!("findings --json --results {results}"));
        string(&findings.json()[0]["id"]).to_owned()
    };
    let id = finding("merged");
    assert_eq!(id, finding("runs"));
    let replay = cli.run(&format!("replay {id} --times 1 --results merged"));
    assert_eq!(replay.code, 0);

    // A second merge changes nothing.
    let pages = cli.path("merged/campaigns");
    let before = contents(&pages);
    assert_eq!(cli.run(merge).json(), report);
    assert_eq!(contents(&pages), before);
}

/// Returns all files below a directory with their contents.
fn contents(directory: &Path) -> Vec<(PathBuf, Vec<u8>)> {
    let mut files = Vec::new();
    let mut directories = vec![directory.to_owned()];
    while let Some(directory) = directories.pop() {
        for entry in fs::read_dir(directory).expect("a directory").flatten() {
            match entry.path() {
                path if path.is_dir() => directories.push(path),
                path => files.push((path.clone(), fs::read(path).expect("a file"))),
            }
        }
    }
    files.sort();
    files
}
