//! The default campaign in containers.

use std::process::{Command, Stdio};

use keyquake_test_support::{CommandOutput, INCONCLUSIVE, Scene, poll_while_running, run_dirs};

#[test]
fn the_default_campaign_runs_without_a_file() {
    let scene = Scene::new();
    let run = |more: &str| {
        let line = format!("campaign --system reference --runtime docker {more}");
        let mut command = scene.keyquake(&Vec::from_iter(line.split(' ')));
        // The tests' moto may run on a Python in root's home directory, which this user cannot execute.
        command.env("PATH", "/usr/bin:/bin");
        CommandOutput::capture(command)
    };
    let example = run("--example").stdout;
    for listed in [
        "power-loss",
        "full-disk",
        "disk-error",
        "memory-limit",
        "clock",
    ] {
        assert!(example.contains(&format!("\"{listed}\"")), "{listed}");
    }
    let dry_run = run("--dry-run --json");
    assert_eq!(dry_run.code, 0);
    assert_eq!(dry_run.json()["missing"], serde_json::json!([]));

    let output = run("--time 70s --parallel 2 --seed 1 --json");
    // Two trials cannot cover the whole file.
    assert_eq!(output.code, INCONCLUSIVE);
    let summary = output.json();
    assert!(summary["trials"]["all"].as_u64() >= Some(2));
    let failures = &summary["failures"];
    assert!(*failures == serde_json::json!([]), "{failures}");
    // The images that keyquake builds from a binary are not further builds.
    let builds = summary["builds"].as_array().expect("a list").iter();
    let mut digests = Vec::from_iter(builds.filter_map(|build| build.as_str()?.split(' ').nth(1)));
    digests.dedup();
    assert_eq!(digests.len(), 1, "{digests:?}");
}

#[test]
fn heal_cleans_up_after_a_killed_campaign() {
    let scene = Scene::new();
    scene.file(
        "campaign.toml",
        "format = 1\n[combine]\nnodes = [1]\nfaults = ['power-loss']\n",
    );
    let args = [
        "campaign",
        "campaign.toml",
        "--runtime",
        "docker",
        "--parallel",
        "1",
    ];
    let mut campaign = scene
        .keyquake(&args)
        .stderr(Stdio::null())
        .spawn()
        .expect("keyquake starts");
    let run = poll_while_running(&mut campaign, || {
        let running = run_dirs(&scene.dir.path().join("runs/.campaign/now")).pop();
        running.filter(|run| {
            std::fs::read_dir(run.join("disks/n1/files/data"))
                .is_ok_and(|mut files| files.next().is_some())
        })
    });
    campaign.kill().expect("a kill");
    campaign.wait().expect("an exit status");
    let run = run.expect("a node writes to its disk");

    assert_eq!(scene.run(&["heal"]).code, 0);
    let label = format!(
        "label=keyquake.run={}",
        run.file_name().expect("an ID").display()
    );
    for list in [
        ["container", "ls", "--all"],
        ["network", "ls", "--no-trunc"],
    ] {
        let left = Command::new("docker")
            .args(list)
            .args(["--quiet", "--filter", &label])
            .output();
        assert_eq!(left.expect("docker").stdout, b"");
    }
    assert!(!run.join("disks").exists());
    assert!(
        run.join("nodes/n1")
            .read_dir()
            .expect("the data directory")
            .next()
            .is_some()
    );
}
