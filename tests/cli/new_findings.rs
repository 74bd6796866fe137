//! Word of a new finding, the first one as the end of a campaign, and what would run.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

use serde_json::Value;

use keyquake_test_support::{CommandOutput, Scene, binary, leftovers};

const CAMPAIGN: &str = r#"
format = 1
time = "5s"
known = "known.toml"
on-new = "./tell.sh"

[combine]
encryption = ["storage"]
faults = ["none"]
bug = ["kek-in-log"]
"#;

/// Writes down what it is told, and leaves a process in another session behind.
const TELL: &str = "#!/bin/sh\n\
    echo \"$KEYQUAKE_FINDING|$KEYQUAKE_FOLDER|$KEYQUAKE_SENTENCE\" >> told\n\
    cat > report.md\n\
    setsid sh -c 'sleep 300; echo \"$PWD\"' > /dev/null 2>&1 &\n";

/// Writes the script that the campaign runs.
fn script(scene: &Scene, text: &str) {
    let path = scene.file("tell.sh", text);
    fs::set_permissions(path, fs::Permissions::from_mode(0o755)).expect("a mode");
}

fn read(scene: &Scene, name: &str) -> String {
    fs::read_to_string(scene.dir.path().join(name)).expect("it was written")
}

/// Processes that work in this folder.
fn working_in(folder: &Path) -> usize {
    let folder = folder.canonicalize().expect("it is there");
    let processes = fs::read_dir("/proc").expect("/proc").flatten();
    let folders = processes.filter_map(|process| fs::read_link(process.path().join("cwd")).ok());
    folders.filter(|cwd| *cwd == folder).count()
}

#[test]
fn a_new_finding_is_told_once_and_may_end_the_campaign() {
    let scene = Scene::new();
    scene.file("campaign.toml", CAMPAIGN);
    script(&scene, TELL);
    let words = "campaign campaign.toml --time 10m --side-by-side 1 --seed 1 --until-found --json";
    let words: Vec<&str> = words.split(' ').collect();
    let night = scene.say(&words);
    assert_eq!(night.code, 1, "{}", night.stderr);
    let summary = night.json();
    assert_eq!(summary["trials"]["all"], 1, "{summary}");
    let id = summary["open"][0]["id"].as_str().expect("a finding");
    let told = read(&scene, "told");
    let told: Vec<&str> = told.trim_end().split('|').collect();
    let [finding, folder, sentence] = told[..] else {
        panic!("it was told once: {told:?}");
    };
    assert_eq!(finding, id);
    assert!(Path::new(folder).join("report.html").is_file(), "{folder}");
    assert!(sentence.starts_with("ENC-KEYS-SECRET "), "{sentence}");
    assert!(read(&scene, "report.md").contains("**To reproduce**"));
    assert_eq!(working_in(scene.dir.path()), 0);
    assert_eq!(leftovers(scene.dir.path()), [] as [String; 0]);
    // Each line of a log has the time of day.
    let mut lines = night.stderr.lines();
    let line = lines.find(|line| line.contains("new finding") && line.contains(id));
    let line = line.expect("the finding is in the log");
    let (clock, rest) = line.split_once(' ').expect("two words");
    assert!(
        clock.len() == 8 && rest.starts_with("new finding"),
        "{line}"
    );

    // The finding is not new to the next night, and the page of this one has the way to each run.
    let campaigns = scene.dir.path().join("runs/campaigns");
    let files = fs::read_dir(campaigns).expect("pages").flatten();
    let files: Vec<_> = files.map(|file| file.path()).collect();
    let of = |ending: &str| {
        let file = files
            .iter()
            .find(|file| file.extension().is_some_and(|end| end == ending));
        fs::read_to_string(file.expect(ending)).expect("a text")
    };
    let run = summary["all_trials"][0]["id"].as_str().expect("a run");
    let link = format!("<a href=\"../{run}/report.html\">");
    let page = of("html");
    assert!(
        page.contains(&link) && page.contains("keyquake campaign campaign.toml"),
        "{page}"
    );
    let stored: Value = serde_json::from_str(&of("json")).expect("JSON");
    assert_eq!(stored["format"], 1);
    assert_eq!(stored["all_trials"], summary["all_trials"]);
}

#[test]
fn a_terminal_shows_the_trials_and_a_command_that_fails_is_a_warning() {
    let scene = Scene::new();
    scene.file("campaign.toml", CAMPAIGN);
    script(&scene, "#!/bin/sh\necho no mail today\nexit 3\n");
    let keyquake = binary().display();
    let words =
        format!("stty cols 200; {keyquake} campaign campaign.toml --side-by-side 1 --until-found");
    let mut terminal = Command::new("script");
    let terminal = terminal
        .args(["-qec", &words, "/dev/null"])
        .env("KEYQUAKE_RESULTS", scene.dir.path().join("runs"))
        .current_dir(scene.dir.path());
    let night = CommandOutput::of(terminal.output().expect("`script` is part of util-linux"));
    let shown = night.stdout;
    assert_eq!(night.code, 1, "{shown}");
    assert!(
        shown.contains("1 trial under way: no faults (0:0"),
        "{shown}"
    );
    assert!(shown.contains("exit status: 3: no mail today"), "{shown}");
}

#[test]
fn a_dry_run_tells_what_would_run_and_makes_nothing() {
    let scene = Scene::new();
    let plan = "format = 1\nseed = 1\ntime = \"9s\"\n\
        faults = [{ at = \"1s\", for = \"1s\", fault = \"kill\", target = \"n1\" }]\n\
        [cluster]\nsystem = \"reference\"\nnodes = 3\n[[workloads]]\nname = \"register\"\n";
    scene.file("plan.toml", plan);
    let file = "format = 1\ntime = \"45s\"\nbinary = [\"6e=./none\"]\n\
        [combine]\nrelease = [\"6f\", \"6e\"]\nfaults = [\"kill\"]\n\
        [gate]\nrandom = 2\nlimit = \"1m\"\n[[plan]]\nfile = \"plan.toml\"\n";
    scene.file("night.toml", file);
    let night = "campaign night.toml --time 1h --side-by-side 2 --dry-run";
    let night: Vec<&str> = night.split(' ').collect();
    let said = scene.say(&night);
    assert_eq!(said.code, 0, "{}", said.stderr);
    for part in [
        "about 120 trials, 2 at a time, in 1h",
        "plan.toml     9 s  kill; once in 10 trials",
        "release     6e",
        "not known before the first trial",
        "there is no such program",
    ] {
        assert!(said.stdout.contains(part), "{part}: {}", said.stdout);
    }
    let gate = scene
        .say(&["gate", "night.toml", "--dry-run", "--json"])
        .json();
    let trials = gate["trials"].as_array().expect("a list");
    assert_eq!(trials.len(), 3, "{gate}");
    assert_eq!(trials[0]["what"], "kill");
    // 9 s and twice 45 s, each with 15 s around, two at a time.
    assert_eq!(gate["takes_s"], 72);
    assert!(!scene.dir.path().join("runs").exists());
}
