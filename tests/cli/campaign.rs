//! `keyquake campaign` and `keyquake findings`: a seeded bug is one finding, until it is accepted; a campaign that
//! is killed leaves nothing that counts.

use std::os::unix::fs::PermissionsExt;
use std::process::Stdio;
use std::time::{Duration, Instant};

use keyquake_test_support::{CommandOutput, Scene, leftovers, run_folders};

const CAMPAIGN: &str = r#"
format = 1
time = "5s"
known = "known.toml"

[combine]
encryption = ["storage"]
faults = ["none"]
bug = ["kek-in-log"]
"#;

/// Enough for two trials side by side, and for no third.
const COMMAND: &str = "campaign campaign.toml --time 21s --side-by-side 2 --seed 1";

#[test]
fn a_bug_is_one_finding_until_it_is_accepted() {
    let scene = Scene::new();
    scene.file("campaign.toml", CAMPAIGN);
    let words: Vec<&str> = COMMAND.split(' ').collect();
    let mut killed = scene.keyquake(&words);
    let mut killed = killed.stderr(Stdio::null()).spawn().expect("it starts");
    std::thread::sleep(Duration::from_secs(4));
    killed.kill().expect("it runs");
    killed.wait().expect("it is over");

    let words = [&words[..], &["--json"]].concat();
    let night = scene.say(&words);
    assert_eq!(night.code, 1, "{}", night.stderr);
    let summary = night.json();
    assert_eq!(summary["trials"]["violated"], 2, "{summary}");
    let open = summary["open"].as_array().expect("a list");
    assert_eq!(open.len(), 1, "{summary}");
    assert_eq!(leftovers(scene.dir.path()), [] as [String; 0]);

    // Each report has the command that repeats its trial, from where that is stored.
    for run in run_folders(&scene.dir.path().join("runs")) {
        let command = format!("keyquake run --plan {}", run.join("plan.toml").display());
        for file in ["report.html", "run.json"] {
            let text = std::fs::read_to_string(run.join(file)).expect("it is stored");
            assert!(text.contains(&command), "{command} is not in {file}");
        }
    }

    let all = scene.say(&["findings", "--json"]).json();
    assert_eq!(all.as_array().expect("a list").len(), 1, "{all}");
    assert_eq!(all[0]["trials"].as_array().expect("a list").len(), 2);
    let id = all[0]["id"].as_str().expect("a name");
    let report = scene.say(&["findings", "show", id, "--markdown"]);
    assert_eq!(report.code, 0);
    for part in [
        "# ENC-KEYS-SECRET",
        "**Expected.**",
        "bugs = [\"kek-in-log\"]",
    ] {
        assert!(report.stdout.contains(part), "{part}: {}", report.stdout);
    }
    let accept = format!("findings accept {id} --because issue-1 --known known.toml");
    let accept: Vec<&str> = accept.split(' ').collect();
    assert_eq!(scene.say(&accept).code, 0);
    let night = scene.say(&words);
    assert_eq!(night.code, 0, "{}", night.stdout);
    assert_eq!(night.json()["known"][0]["id"], id);
    // The ledger can be made anew.
    std::fs::remove_dir_all(scene.dir.path().join("runs/.campaign")).expect("it is there");
    let again = scene.say(&["findings", "--json"]).json();
    assert_eq!(again[0]["trials"].as_array().expect("a list").len(), 4);
}

/// A store that ends at once.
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

#[test]
fn a_campaign_without_a_single_trial_proves_nothing_and_ends_early() {
    let scene = Scene::new();
    scene.file("campaign.toml", BROKEN);
    let broken = scene.file("broken", "#!/bin/sh\necho no such luck >&2\nexit 1\n");
    std::fs::set_permissions(&broken, std::fs::Permissions::from_mode(0o755)).expect("a mode");
    let words = ["campaign", "campaign.toml", "--time", "2m", "--json"];
    let mut campaign = scene.keyquake(&words);
    let campaign = campaign.stdout(Stdio::piped()).spawn();
    let campaign = campaign.expect("it starts");
    // The campaign writes the page after its first trial.
    let pages = scene.dir.path().join("runs/campaigns");
    let deadline = Instant::now() + Duration::from_secs(60);
    let page = loop {
        let entries = std::fs::read_dir(&pages).into_iter().flatten().flatten();
        let mut paths = entries.map(|entry| entry.path());
        if let Some(page) = paths.find(|path| path.to_string_lossy().ends_with("Z.html")) {
            break page;
        }
        assert!(Instant::now() < deadline, "there is a page");
        std::thread::sleep(Duration::from_millis(50));
    };
    let said = CommandOutput::of(campaign.wait_with_output().expect("it ends"));
    assert_eq!(said.code, 3, "{}", said.stdout);
    let summary = said.json();
    assert_eq!(summary["verdict"], "inconclusive");
    let (trials, lacks) = (&summary["trials"], &summary["lacks"]);
    assert_eq!(trials["all"], trials["failed"], "{trials}");
    assert!(trials["all"].as_u64().expect("a number") < 40, "{trials}");
    let first = lacks[0].as_str().expect("a reason");
    assert!(first.contains("in a row could not be run"), "{lacks}");
    let page = std::fs::read_to_string(page).expect("a page");
    assert!(page.contains("in a row could not be run"), "{page}");
    let coverage = scene.say(&["campaign", "campaign.toml", "--coverage", "--json"]);
    assert_eq!(coverage.json()["pairs"], 0);
    assert_eq!(leftovers(scene.dir.path()), [] as [String; 0]);
}

#[test]
fn what_no_trial_can_have_is_refused_before_anything_starts() {
    let scene = Scene::new();
    for (file, expected) in [
        (
            "format = 1\n[combine]\nfaults = [\"kil\"]",
            "did you mean `kill`",
        ),
        (
            "format = 1\n[combine]\nrelease = [\"6f\", \"7a\"]",
            "no trial can have `7a`",
        ),
        ("format = 1\ntime = \"5m\"", "too short for one trial"),
        (
            "format = 1\n[[plan]]\nfile = \"none.toml\"\nevery = 2",
            "none.toml",
        ),
    ] {
        scene.file("campaign.toml", file);
        let said = scene.say(&["campaign", "campaign.toml", "--time", "1m"]);
        assert_eq!(said.code, 2, "{file}");
        assert!(said.stderr.contains(expected), "{file}: {}", said.stderr);
    }
    let said = scene.say(&["findings", "show", "F-0000"]);
    assert_eq!(said.code, 2);
    assert!(said.stderr.contains("no finding F-0000"), "{}", said.stderr);
}
