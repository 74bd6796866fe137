//! A shard ends with exit code 4 while its job lacks results, so that job engines run it again, and then all is there.

use std::fs;
use std::path::Path;
use std::process::{Child, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use crate::repeat::PLAN;
use keyquake_test_support::{CommandOutput, Scene, signal};

/// Starts a shard, and waits until a file with this text is in the share.
fn begin(scene: &Scene, words: &[&str], text: &str) -> Child {
    let mut command = scene.keyquake(words);
    let child = command
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn();
    let child = child.expect("keyquake starts");
    let deadline = Instant::now() + Duration::from_secs(120);
    while !has_text(&scene.dir.path().join("share"), text) {
        assert!(Instant::now() < deadline, "{text} is not in the share");
        thread::sleep(Duration::from_millis(20));
    }
    child
}

/// Whether there is a whole file with this text: what is being written has a `#` in its name.
fn has_text(folder: &Path, text: &str) -> bool {
    let entries = fs::read_dir(folder).into_iter().flatten().flatten();
    let mut paths = entries.map(|entry| entry.path());
    paths.any(|path| match path.is_dir() {
        true => has_text(&path, text),
        false => {
            let content = fs::read_to_string(&path).unwrap_or_default();
            !path.to_string_lossy().contains('#') && content.contains(text)
        }
    })
}

/// Runs a shard that loses its share, and says how it ended. Then the share is back.
fn cut_off(scene: &Scene, words: &[&str]) -> CommandOutput {
    let child = begin(scene, words, "build-1");
    let share = scene.dir.path().join("share");
    let away = scene.dir.path().join("away");
    fs::rename(&share, &away).expect("the share can be moved");
    fs::write(&share, "no folder").expect("a file");
    let said = CommandOutput::of(child.wait_with_output().expect("it ends"));
    fs::remove_file(&share).expect("it is a file");
    fs::rename(&away, &share).expect("the share can be moved");
    said
}

fn assert_runs_again(said: &CommandOutput, why: &str) {
    assert_eq!(said.code, 4, "{}{}", said.stdout, said.stderr);
    for part in ["run shard 1/1 of job build-1 again", why] {
        assert!(said.stderr.contains(part), "{part}: {}", said.stderr);
    }
}

#[test]
fn a_gate_that_lost_its_share() {
    let scene = Scene::new();
    let plan = Path::new(env!("CARGO_MANIFEST_DIR")).join("docs/plans/matrix/nothing-happens.toml");
    let plan = format!("[[plan]]\nfile = {plan:?}\n");
    scene.file(
        "gate.toml",
        format!("format = 1\nshare = \"share\"\n{plan}"),
    );
    let words = ["gate", "gate.toml", "--job", "build-1"];
    assert_runs_again(&cut_off(&scene, &words), "not all of its results are in");
    assert_eq!(scene.say(&["merge", "share"]).code, 3);
    assert_eq!(scene.say(&words).code, 0);
    assert_eq!(scene.say(&["merge", "share"]).code, 0);
}

#[test]
fn a_campaign_that_lost_its_share() {
    let scene = Scene::new();
    let campaign = "format = 1\ntime = \"5s\"\nshare = \"share\"\n[combine]\nfaults = [\"none\"]\n";
    scene.file("nightly.toml", campaign);
    let words = "campaign nightly.toml --job build-1 --time 21s --side-by-side 1";
    let words: Vec<&str> = words.split(' ').collect();
    let first = cut_off(&scene, &words);
    assert_runs_again(&first, "1 trial is not in the share");
    let trials = || {
        let merged = scene.say(&["merge", "share", "--results", "merged", "--json"]);
        let job = merged.json()["jobs"][0].clone();
        (
            job["shards"][0]["state"].clone(),
            job["trials"]["all"].clone(),
        )
    };
    assert_eq!(trials().1, 0);
    assert_ne!(scene.say(&words).code, 4);
    let (state, all) = trials();
    assert_eq!(state, "done");
    // The trial of the first session came from the local results.
    assert_eq!(all, 2);
}

#[test]
fn a_replay_that_was_stopped() {
    let scene = Scene::new();
    scene.file("plan.toml", format!("{PLAN}[must]\nshow = \"F-3k9q\"\n"));
    let words = "replay plan.toml --times 2 --side-by-side 1 --share share --job build-1";
    let words: Vec<&str> = words.split(' ').collect();
    let child = begin(&scene, &words, "\"trials\": 1");
    signal(&child, "-TERM");
    let said = CommandOutput::of(child.wait_with_output().expect("it ends"));
    assert_runs_again(&said, "it was stopped before its end");
    assert_eq!(scene.say(&["merge", "share"]).code, 3);

    // The trial that was done is not repeated.
    let again = scene.say(&words);
    assert_eq!(again.code, 0, "{}", again.stderr);
    assert!(again.stderr.contains("of job build-1: 1 trial"));
    assert_eq!(again.stderr.matches("show the finding").count(), 1);
    let merged = scene.say(&["merge", "share", "--json"]);
    assert_eq!((merged.code, &merged.json()["trials"]), (0, &2.into()));
}
