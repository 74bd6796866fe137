//! Checks that cgroups limit CPU time and memory, and that they are cleaned up.

use std::fs;
use std::io::Write;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use keyquake_cluster::journal::{Journal, Undo};
use keyquake_cluster::{Ending, Groups, NodeStatus, heal};

use crate::stage::{Fixture, block_on, enter_namespace, launch_part, part, until};

const MEMORY: u64 = 64 << 20;

/// Runs a node that increments a counter in a busy loop.
pub fn part_busy() {
    let mut count: u64 = 0;
    loop {
        count = std::hint::black_box(count + 1);
        if count.is_multiple_of(1_000_000) {
            println!("{count}");
        }
    }
}

/// Allocates memory forever, 1 MiB at a time.
pub fn part_greedy() {
    println!("up");
    std::io::stdout().flush().unwrap();
    let mut taken: Vec<Vec<u8>> = Vec::new();
    loop {
        taken.push(vec![taken.len() as u8 | 1; 1 << 20]);
        std::thread::sleep(Duration::from_millis(2));
    }
}

/// Returns whether this user can create cgroups. If not, asserts that the error explains why.
fn cgroups_available() -> bool {
    match Groups::possible() {
        Ok(()) => true,
        Err(error) => {
            let error = error.to_string();
            assert!(error.contains("control groups") || error.contains("failed to write to"));
            assert!(!nix::unistd::geteuid().is_root(), "{error}");
            false
        }
    }
}

/// Returns the contents of `/proc/<pid>/cgroup`.
fn groups_of(pid: u32) -> String {
    fs::read_to_string(format!("/proc/{pid}/cgroup")).unwrap()
}

/// Uses the kernel's throttling counter, because the node's speed also depends on the load of the host.
pub fn cpu_limit_throttles_node() {
    let kind = enter_namespace();
    if !cgroups_available() {
        return;
    }
    block_on(async {
        let fixture = Fixture::grouped(&kind, 1, launch_part("part_busy")).await;
        let pid = fixture.cluster.start(0).await.unwrap();
        let own = format!("/keyquake-{}/n1", fixture.journal.marker());
        assert!(groups_of(pid).contains(&own), "{}", groups_of(pid));
        let cluster = &fixture.cluster;
        assert_eq!(throttled_while_working(&fixture).await, 0);
        let read = cluster.limit_cpu(0, Some(0.05)).await.unwrap();
        assert_eq!(read, Some(0.05));
        wait_until_throttled(&fixture).await;
        // The limit must persist when the node's process is restarted.
        cluster.kill(0).await.unwrap();
        cluster.start(0).await.unwrap();
        assert_eq!(cluster.allowance(0).await.unwrap().cores, Some(0.05));
        wait_until_throttled(&fixture).await;
        assert_eq!(cluster.limit_cpu(0, None).await.unwrap(), None);
        assert_eq!(throttled_while_working(&fixture).await, 0);
        fixture.end().await;
    });
}

async fn wait_until_throttled(fixture: &Fixture) {
    let throttled = async { while throttled_while_working(fixture).await == 0 {} };
    let waited = tokio::time::timeout(Duration::from_secs(60), throttled).await;
    waited.expect("the node is throttled");
}

/// Returns how often the node is throttled while it logs ten lines.
async fn throttled_while_working(fixture: &Fixture) -> u64 {
    let throttled = async || fixture.cluster.allowance(0).await.unwrap().throttled;
    let lines = || fixture.log(0).matches(" out ").count();
    let (before, logged) = (throttled().await, lines());
    until("it makes progress", || lines() >= logged + 10).await;
    throttled().await - before
}

pub fn memory() {
    let kind = enter_namespace();
    if !cgroups_available() {
        return;
    }
    block_on(async {
        let fixture = Fixture::grouped(&kind, 1, launch_part("part_greedy")).await;
        let cluster = &fixture.cluster;
        cluster.start(0).await.unwrap();
        let read = cluster.limit_memory(0, Some(MEMORY)).await.unwrap();
        assert_eq!(read, Some(MEMORY));
        assert_eq!(cluster.wait_exit(0).await.unwrap(), Ending::OutOfMemory);
        assert!(fixture.log(0).contains("out of memory"));
        let seen = cluster.allowance(0).await.unwrap();
        assert!(seen.reached > 0 && seen.memory == Some(MEMORY), "{seen:?}");
        assert_eq!(cluster.limit_memory(0, None).await.unwrap(), None);
        cluster.start(0).await.unwrap();
        until("it uses more memory than the old limit", || {
            let NodeStatus::Running { pid } = cluster.status(0) else {
                panic!("it is {}", cluster.status(0));
            };
            let status = fs::read_to_string(format!("/proc/{pid}/statm")).unwrap();
            let resident: u64 = status.split(' ').nth(1).unwrap().parse().unwrap();
            resident * 4096 > MEMORY
        })
        .await;
        // keyquake's own SIGKILL must not be mistaken for an OOM kill.
        assert_eq!(cluster.kill(0).await.unwrap(), Ending::Signal(9));
        fixture.end().await;
    });
}

/// Limiting a node without a cgroup fails with a clear error.
pub fn no_groups() {
    let kind = enter_namespace();
    block_on(async {
        let fixture = Fixture::new(&kind, 1, launch_part("part_greedy")).await;
        let error = fixture.cluster.limit_cpu(0, Some(0.1)).await.unwrap_err();
        assert_eq!(
            error.to_string(),
            "n1 can't be given resource limits: it has no control group of its own"
        );
        fixture.end().await;
    });
}

/// Acts as keyquake, and dies while its node has a resource limit.
pub fn part_grouped_suite() {
    let kind = enter_namespace();
    block_on(async {
        let fixture = Fixture::grouped(&kind, 2, launch_part("part_busy")).await;
        fixture.cluster.start_all().await.unwrap();
        fixture.cluster.limit_cpu(0, Some(0.1)).await.unwrap();
        println!("{}", fixture.journal.path().parent().unwrap().display());
        println!("{}", fixture.journal.marker());
        let text = fs::read_to_string(fixture.journal.path()).unwrap();
        for line in text.lines().filter(|line| line.contains("cgroup")) {
            let path = line.split("\"path\":\"").nth(1).unwrap();
            println!("{}", path.split('"').next().unwrap());
        }
        // Skip the fixture's cleanup, so that the heal journal is left behind.
        std::mem::forget(fixture);
        nix::sys::signal::raise(nix::sys::signal::Signal::SIGKILL).unwrap();
    });
}

pub fn killed_suite() {
    if !cgroups_available() {
        return;
    }
    let binary = std::env::current_exe().unwrap();
    let output = part(&binary, "part_grouped_suite").output().unwrap();
    let stdout = String::from_utf8(output.stdout).unwrap();
    let mut lines = stdout.lines();
    let journal = Path::new(lines.next().unwrap()).to_owned();
    let marker = lines.next().unwrap().to_owned();
    let groups: Vec<_> = lines.map(Path::new).collect();
    assert!(!groups.is_empty(), "{stdout}");
    for group in &groups {
        assert!(group.join("n2").is_dir(), "{}", group.display());
    }
    let report = heal(&journal, &[]).unwrap();
    assert!(report.is_clean(), "{report}");
    let undone = report.dead[0].undone.join("\n");
    assert!(undone.contains(&format!("keyquake-{marker}")), "{undone}");
    assert!(groups.iter().all(|group| !group.exists()));
    fs::remove_dir_all(journal.parent().unwrap()).unwrap();
}

/// Healing skips a directory that is listed in a journal if its name does not contain the marker of the journal's run.
pub fn foreign_dirs() {
    let dir = tempfile::tempdir().unwrap();
    let other = dir.path().join("keyquake-other");
    fs::create_dir(&other).unwrap();
    let binary = std::env::current_exe().unwrap();
    let mut dead = part(&binary, "part_run_with_another_folder");
    dead.env("KEYQUAKE_TEST_DIR", dir.path());
    assert!(dead.status().unwrap().success());
    let report = heal(&dir.path().join("journal"), &[]).unwrap();
    assert!(!report.is_clean());
    let failed = report.dead[0].failed.join("\n");
    assert!(failed.contains("not named after the run"), "{failed}");
    assert!(other.is_dir());
}

pub fn part_run_with_another_dir() {
    let dir = std::env::var("KEYQUAKE_TEST_DIR").unwrap();
    let dir = Path::new(&dir);
    let journal = Arc::new(Journal::open(&dir.join("journal"), "test").unwrap());
    let path = dir.join("keyquake-other");
    journal.record(Undo::Cgroup { path }).unwrap();
}
