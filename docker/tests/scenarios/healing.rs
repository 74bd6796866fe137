//! Checks that the containers and networks of a run are removed after keyquake has been killed.

use std::fs;
use std::io::{BufRead, BufReader};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use keyquake_cluster::journal::Undo;
use keyquake_cluster::{DiskKind, HealReport, heal, mounts_of_run};
use keyquake_docker::{ContainerUndoer, Containers, Engine, Images};

use crate::disks::SMALL;
use crate::parts::PART;
use crate::stage::{Fixture, block_on, open_journal, own, run_in, until};

const LEFT: &str = "MARKER ";

/// Acts as keyquake, starts two nodes and waits to be killed.
pub fn part_suite(has_disks: bool) {
    block_on(async {
        let kind = DiskKind {
            has_power: true,
            ..SMALL
        };
        let fixture = Fixture::on_disks(
            2,
            "idle",
            if has_disks { kind } else { DiskKind::default() },
        )
        .await;
        fixture.start(0).await;
        fixture.start(1).await;
        println!("{}", fixture.path("").display());
        println!("{LEFT}{}", fixture.journal.marker());
        std::future::pending::<()>().await;
    });
}

fn heal_in(dir: &Path) -> HealReport {
    heal(&dir.join("journal"), &[&ContainerUndoer]).unwrap()
}

/// Starts a suite, and returns it with its run directory and its marker.
fn start_suite(part: &str) -> (Child, PathBuf, String) {
    let mut suite = Command::new(std::env::current_exe().unwrap())
        .env(PART, part)
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let mut lines = BufReader::new(suite.stdout.take().unwrap())
        .lines()
        .map_while(Result::ok);
    let dir = PathBuf::from(lines.next().unwrap());
    let marker = lines
        .find_map(|line| line.strip_prefix(LEFT).map(str::to_owned))
        .unwrap();
    (suite, dir, marker)
}

fn mounts(marker: &str) -> usize {
    mounts_of_run(&fs::read_to_string("/proc/self/mountinfo").unwrap(), marker).len()
}

/// Heals, and checks that only the nodes' files are left, and that they belong to this user.
fn assert_heals_disks(dir: &Path, marker: &str) {
    let report = heal_in(dir);
    assert!(report.is_clean(), "{report}");
    assert_eq!(mounts(marker), 0);
    let left = Engine::with(async |engine| engine.of_run(marker).await);
    assert_eq!(left.unwrap(), [] as [String; 0]);
    assert!(!dir.join("disks").exists());
    for notes in ["nodes/n1/notes", "nodes/n2/notes"].map(|path| dir.join(path)) {
        assert_eq!(fs::read_to_string(&notes).unwrap(), "started\n");
        assert_eq!(
            notes.metadata().unwrap().uid(),
            nix::unistd::geteuid().as_raw()
        );
    }
    fs::remove_dir_all(dir).unwrap();
}

/// Without any heal, the nodes exit and nothing stays mounted.
pub fn killed_with_disks() {
    let (mut suite, dir, marker) = start_suite("suite-with-disks");
    assert_eq!(mounts(&marker), 8);
    suite.kill().unwrap();
    suite.wait().unwrap();
    block_on(until("the disks are recovered", || {
        !dir.join("disks").exists()
    }));
    assert_eq!(mounts(&marker), 0);
    assert_heals_disks(&dir, &marker);
}

pub fn killed_with_helper() {
    let (mut suite, dir, marker) = start_suite("suite-with-disks");
    let containers = Engine::with(async |engine| engine.of_run(&marker).await).unwrap();
    let helper = containers.iter().find(|name| name.ends_with("-helper"));
    let killed = Command::new("docker").arg("kill").args(helper).output();
    assert!(killed.unwrap().status.success());
    suite.kill().unwrap();
    suite.wait().unwrap();
    assert_eq!(mounts(&marker), 8);
    assert_heals_disks(&dir, &marker);
}

pub fn killed_suite() {
    let (mut suite, dir, marker) = start_suite("suite");
    let alive = heal_in(&dir);
    assert_eq!(alive.live, ["test1"], "a live run must be skipped");
    suite.kill().unwrap();
    suite.wait().unwrap();
    block_on(async {
        let engine = Engine::find().await.unwrap();
        // Two pause containers, two nodes and a network outlive keyquake.
        assert_eq!(engine.of_run(&marker).await.unwrap().len(), 5);
    });
    let report = heal_in(&dir);
    assert!(report.is_clean(), "{report}");
    // Healing removes six items: four containers, the network, and the agents' socket directory.
    assert_eq!(report.dead[0].undone.len(), 6, "{report}");
    block_on(async {
        let engine = Engine::find().await.unwrap();
        let left = engine.of_run(&marker).await.unwrap();
        assert_eq!(left, [] as [String; 0]);
    });
    assert!(!dir.join("agents").exists());
    assert!(heal_in(&dir).is_empty(), "healing again must do nothing");
    fs::remove_dir_all(&dir).unwrap();
}

/// Healing also removes containers whose creation is still in progress when healing starts.
pub fn late() {
    let dir = tempfile::tempdir().unwrap();
    let journal = open_journal(dir.path());
    // Copy the journal and change its owner's start time, so that `heal` treats the run as dead while it is still
    // starting.
    let dead = dir.path().join("dead/journal");
    fs::create_dir_all(&dead).unwrap();
    block_on(async {
        let engine = Engine::find().await.unwrap();
        journal
            .record(Undo::Containers {
                engine: engine.endpoint().to_owned(),
                sockets: dir.path().join("dead/agents"),
            })
            .unwrap();
        let text = fs::read_to_string(journal.path()).unwrap();
        let text = text.replacen("\"started\":", "\"started\":1", 1);
        fs::write(dead.join("dead.jsonl"), text).unwrap();
        let images = Images::prepare(&engine, &own()).await.unwrap();
        let run = run_in(dir.path(), &engine, 2).await;
        let containers = Containers::of(engine.clone(), &run, journal.clone());
        let dead_dir = dir.path().join("dead");
        let healing = tokio::task::spawn_blocking(move || heal_in(&dead_dir));
        tokio::time::sleep(Duration::from_millis(700)).await;
        // The start may fail because its containers are removed concurrently.
        let _ = containers.start(images, &run).await;
        let report = healing.await.unwrap();
        assert!(report.is_clean(), "{report}");
        let undone = report.dead[0].undone.join("\n");
        assert!(undone.contains("network "), "{undone}");
        let left = engine.of_run(journal.marker()).await.unwrap();
        assert_eq!(left, [] as [String; 0]);
        containers.clear().await.unwrap();
    });
}

pub fn cut_short() {
    block_on(async {
        let dir = tempfile::tempdir().unwrap();
        let engine = Engine::find().await.unwrap();
        let images = Images::prepare(&engine, &own()).await.unwrap();
        for pause_ms in [0, 20, 100, 200, 300] {
            let run = run_in(dir.path(), &engine, 2).await;
            let journal = open_journal(dir.path());
            let containers = Containers::of(engine.clone(), &run, journal.clone());
            let raise = containers.start(images.clone(), &run);
            let limit = Duration::from_millis(pause_ms);
            // Cancel the start partway through, as Ctrl-C does.
            let _ = tokio::time::timeout(limit, raise).await;
            containers.clear().await.unwrap();
            journal.finish().unwrap();
            let left = engine.of_run(journal.marker()).await.unwrap();
            assert_eq!(left, [] as [String; 0], "after {pause_ms} ms");
        }
    });
}

pub fn no_engine() {
    // Make the owner look dead by keeping its PID but changing its start time.
    let dir = tempfile::tempdir().unwrap();
    let journal = open_journal(dir.path());
    let endpoint = format!("unix://{}/none.sock", dir.path().display());
    journal
        .record(Undo::Containers {
            engine: endpoint.clone(),
            sockets: dir.path().join("agents"),
        })
        .unwrap();
    let path = journal.path().to_owned();
    let text = fs::read_to_string(&path).unwrap();
    fs::write(&path, text.replacen("\"started\":", "\"started\":1", 1)).unwrap();

    let report = heal_in(dir.path());
    assert!(!report.is_clean());
    let message = report.dead[0].failed.join("\n");
    assert!(
        message.contains(&endpoint) && message.contains("cannot connect to a Docker daemon"),
        "{message}"
    );
    assert!(path.exists(), "the journal must be kept");
}
