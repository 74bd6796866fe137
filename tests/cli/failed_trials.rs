//! Trials that cannot run: what is refused beforehand, and how a campaign reports the rest.

use keyquake_test_support::{INCONCLUSIVE, Scene};

const PLAN: &str = "format = 1\nseed = 1\ntime = '5s'\nworkloads = [{ name = 'register' }]\n";

#[test]
fn a_dry_run_is_refused_like_the_real_command() {
    let scene = Scene::new();
    scene.executable("server", "#!/bin/sh\n");
    scene.file("save.toml", format!("{PLAN}cluster = {{ system = 'etcd', nodes = 3 }}\nfaults = [{{ at = '2s', fault = 'save', target = 'n1' }}]"));
    scene.file(
        "step.toml",
        "format = 1\nsystem = 'etcd'\nbinary = ['./server']\nplan = [{ file = 'save.toml' }]",
    );
    let faults = "faults = ['kill', 'partition', 'network-hold', 'file-damage']";
    scene.file(
        "one.toml",
        format!("format = 1\n[combine]\nnodes = [1]\n{faults}\n[gate]\nrandom = 1"),
    );
    let too_large = "`partition` needs at least 2 nodes, `network-hold` needs at least 2 nodes, `file-damage` needs";
    for (line, code, message) in [
        ("gate one.toml", 2, too_large),
        ("campaign one.toml", 2, too_large),
        ("gate step.toml", 2, "cannot run the plan save.toml"),
        ("campaign step.toml", 2, "cannot run the plan save.toml"),
        (
            "campaign --system reference --results server/runs",
            4,
            "server",
        ),
        ("gate --system elastickv", 2, "no candidate build"),
        ("campaign --system elastickv", 2, "no build of the store"),
        ("gate --system elastickv --binary ./absent", 2, "absent"),
        (
            "gate --system elastickv --image x --runtime process",
            2,
            "--image requires --runtime docker",
        ),
        (
            "gate --system reference --runtime docker",
            4,
            "cannot connect to a Docker daemon",
        ),
        (
            "campaign --system elastickv --image x",
            4,
            "cannot connect to a Docker daemon",
        ),
    ] {
        for more in ["", " --dry-run"] {
            let line = format!("{line}{more}");
            let mut command = scene.keyquake(&Vec::from_iter(line.split(' ')));
            command.env("DOCKER_HOST", "unix:///nowhere/docker.sock");
            let output = keyquake_test_support::CommandOutput::capture(command);
            assert_eq!(output.code, code, "{line}");
            assert!(output.stderr.contains(message), "{line}");
        }
    }
}

#[test]
fn a_trial_that_fails_to_start_is_not_repeated_and_shows_its_whole_error() {
    let scene = Scene::new();
    let error = format!(
        "{}: os error 13; fix the mode",
        "cannot open a very long path".repeat(12)
    );
    scene.executable(
        "server",
        format!("#!/bin/sh\necho 'panic: {error}' >&2\nexit 1\n"),
    );
    let file = "format = 1\nbinary = ['./server']\ntime = '20s'\n[combine]\nnodes = [1]\nfaults = ['kill']\n";
    scene.file("campaign.toml", file);
    let output = scene.run(&[
        "campaign",
        "campaign.toml",
        "--time",
        "1m",
        "--parallel",
        "2",
        "--json",
    ]);
    assert_eq!(output.code, INCONCLUSIVE);
    let summary = output.json();
    let trials = summary["all_trials"].as_array().expect("a list");
    for trial in trials {
        assert_eq!(trial["counts"], true, "the host was not busy");
        let id = trial["id"].as_str().expect("an ID");
        let note = std::fs::read_to_string(scene.dir.path().join(format!("runs/{id}/trial.json")));
        assert!(!note.expect("a note").contains("repeats"));
    }
    let failure = &summary["failures"][0];
    assert_eq!(failure["trials"], trials.len());
    assert!(
        failure["error"]
            .as_str()
            .is_some_and(|text| text.contains(&error))
    );
    assert!(
        summary["lacks"][1]
            .as_str()
            .is_some_and(|text| text.contains(&error))
    );

    scene.run(&["serve", "--write", "site"]);
    let id = failure["run"].as_str().expect("an ID");
    let page = std::fs::read_to_string(scene.dir.path().join(format!("site/runs/{id}/index.html")));
    let page = page.expect("the page of the run");
    assert!(page.contains(&error) && !page.contains("still in progress"));
}
