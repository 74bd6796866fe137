//! The commands that run many trials, on real clusters. `tests/fake_runner` covers their logic; these tests cover the
//! interaction with real processes.

#[path = "../fake_runner/end_to_end/mod.rs"]
mod end_to_end;

use std::process::Command;

use keyquake_test_support::{CommandOutput, Scene};

use self::end_to_end::Cli;

impl Cli for Scene {
    fn scene(&self) -> &Scene {
        self
    }

    fn command(&self, line: &str) -> Command {
        self.keyquake(&Vec::from_iter(line.split_whitespace()))
    }

    fn output(&self, command: Command) -> CommandOutput {
        CommandOutput::capture(command)
    }

    fn store_run_that_drops_writes(&self) {
        self.write("plan.toml", end_to_end::repeat::PLAN);
        assert_eq!(self.conclusive(&["run", "--plan", "plan.toml"]).code, 1);
    }
}

mod slow {
    use std::fs;
    use std::os::unix::fs::PermissionsExt;
    use std::path::Path;
    use std::process::{Command, Stdio};

    use keyquake_test_support::{Scene, binary, leftovers, poll_while_running, require_binary};

    use super::end_to_end::campaign::{CAMPAIGN, COMMAND};
    use super::end_to_end::{self, Cli, assert_contains, string};

    /// A campaign on a store that exits immediately.
    const BROKEN: &str = r#"
format = 1
system = "redis"
binary = ["./broken"]
time = "15s"

[combine]
nodes = [1]
encryption = ["off"]
faults = ["kill"]
"#;

    fn write_script(scene: &Scene, name: &str, commands: &str) {
        let path = scene.file(name, format!("#!/bin/sh\n{commands}\n"));
        fs::set_permissions(path, fs::Permissions::from_mode(0o755)).expect("a mode");
    }

    /// Writes a campaign that runs `commands` for each new finding.
    fn write_notifying_campaign(scene: &Scene, commands: &str) {
        scene.write(
            "campaign.toml",
            &format!("on-new = \"./notify.sh\"{CAMPAIGN}"),
        );
        write_script(scene, "notify.sh", commands);
    }

    /// Returns the number of processes with this working directory.
    fn processes_in(directory: &Path) -> usize {
        let directory = directory.canonicalize().expect("the directory exists");
        fs::read_dir("/proc")
            .expect("/proc")
            .flatten()
            .filter(|process| {
                fs::read_link(process.path().join("cwd")).is_ok_and(|cwd| cwd == directory)
            })
            .count()
    }

    #[test]
    fn campaign_recovers_from_a_kill_and_tracks_a_finding() {
        let scene = Scene::new();
        scene.write("campaign.toml", CAMPAIGN);
        let mut command = scene.command(COMMAND);
        let mut killed = command
            .stderr(Stdio::null())
            .spawn()
            .expect("the campaign starts");
        // Wait for nodes to start. They can be recognized by the work directory in their arguments.
        let node = poll_while_running(&mut killed, || {
            leftovers(&scene.path("runs/.campaign")).pop()
        });
        killed.kill().expect("the campaign is running");
        killed.wait().expect("the campaign exits");
        assert!(node.is_some(), "no node was started");
        end_to_end::a_bug_is_one_finding_until_it_is_accepted(&scene);
    }

    #[test]
    fn gate_compares_a_build_with_the_last_release() {
        end_to_end::a_build_is_compared_with_the_last_release(&Scene::new());
    }

    #[test]
    fn a_finding_is_replayed_shrunk_and_bisected() {
        end_to_end::a_finding_is_replayed_shrunk_and_bisected(&Scene::new());
    }

    #[test]
    fn merge_collects_the_results_of_a_shard() {
        end_to_end::a_shard_uploads_its_results_and_another_host_merges_them(&Scene::new());
    }

    #[test]
    fn a_store_that_exits_at_startup_ends_the_campaign_early() {
        let scene = Scene::new();
        scene.write("campaign.toml", BROKEN);
        write_script(&scene, "broken", "echo no such luck >&2\nexit 1");
        let campaign = Cli::run(&scene, "campaign campaign.toml --time 2m --json");
        assert_eq!(campaign.code, 3);
        let summary = campaign.json();
        let trials = &summary["trials"];
        assert_eq!(trials["all"], trials["failed"]);
        assert!(trials["all"].as_u64().expect("a number") < 40, "{trials}");
        assert_contains(
            string(&summary["lacks"][0]),
            "consecutive trials failed to run",
        );
        // These failed trials have run directories, unlike those of the fake runner, but they must not add to the
        // coverage.
        let coverage = Cli::run(&scene, "campaign campaign.toml --coverage --json");
        assert_eq!(coverage.json()["pairs"], 0);
        scene.assert_no_leftovers();
    }

    #[test]
    fn a_daemon_started_by_the_notification_command_is_killed() {
        require_binary("setsid");
        let scene = Scene::new();
        write_notifying_campaign(
            &scene,
            "setsid sleep 300 > /dev/null 2>&1 &\necho $! > daemon",
        );
        let campaign = Cli::run(
            &scene,
            "campaign campaign.toml --parallel 1 --seed 1 --until-found",
        );
        assert_eq!(campaign.code, 1);
        assert!(scene.path("daemon").is_file());
        assert_eq!(processes_in(scene.dir.path()), 0);
        scene.assert_no_leftovers();
    }

    #[test]
    fn a_terminal_shows_running_trials_and_warnings() {
        let scene = Scene::new();
        write_notifying_campaign(&scene, "echo no mail today\nexit 3");
        let line = format!(
            "stty cols 200; {} campaign campaign.toml --parallel 1 --until-found",
            binary().display()
        );
        let mut terminal = Command::new(require_binary("script"));
        terminal
            .args(["-qec", &line, "/dev/null"])
            .env("KEYQUAKE_RESULTS", scene.path("runs"))
            .current_dir(scene.dir.path());
        let campaign = scene.output(terminal);
        assert_eq!(campaign.code, 1);
        assert_contains(&campaign.stdout, "1 trial running: no faults (0:0");
        assert_contains(&campaign.stdout, "exit status: 3: no mail today");
    }
}

#[test]
fn first_trial_of_a_campaign_kills_nodes_inside_rotations() {
    let scene = Scene::new();
    scene.write(
        "campaign.toml",
        "format = 1\ntime = '20s'\n[combine]\nencryption = ['storage']\nfaults = ['kill', 'operator']\n\
         workload = ['register']\nrate = [100.0]\n",
    );
    let line = "campaign campaign.toml --time 40s --parallel 1 --seed 1 --json";
    let summary = scene.run(&Vec::from_iter(line.split(' '))).json();
    assert_eq!(summary["trials"]["violated"], 0);
    let in_rotation = end_to_end::array(&summary["situations"])
        .iter()
        .filter(|one| one["state"] == "reached")
        .map(|one| end_to_end::string(&one["id"]))
        .filter(|id| id.ends_with("-in-rotation"));
    assert_eq!(
        Vec::from_iter(in_rotation),
        ["leader-kill-in-rotation", "follower-kill-in-rotation"]
    );
}
