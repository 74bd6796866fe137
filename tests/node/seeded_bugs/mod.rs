//! Tests that detect seeded bugs without using keyquake's checkers. They cover three groups: a few bugs that
//! cross-check keyquake's findings, the two bugs that only a power loss would expose, and the bugs that depend on
//! precise timing. The detection matrix (`docs/matrix.toml`) runs all bugs.

mod clocks;
mod deletions;
mod members;
mod rotations;

use std::collections::BTreeSet;

use redis::{Cmd, FromRedisValue, cmd};

use crate::kit::{Lab, Purpose, Setup, disk};
use crate::tracer::{Event, Tracer};

const ALL: Setup = Setup::all("6f");
const BARE: Setup = Setup::bare("6f");
const WITHOUT_FLAG: Setup = Setup {
    enabled: false,
    ..ALL
};
/// The first byte of an encrypted stored value.
const ENCRYPTED: u8 = 0x02;

/// Runs the same steps on a store without the bug and on a store with it. Asserts that only the second misbehaves,
/// and that one of its nodes logs that the bug took effect.
async fn shows(bug: &'static str, setups: &[Setup], does_wrong: impl AsyncFn(&mut Lab) -> bool) {
    let play = async |bug: Option<&'static str>| {
        let mut lab = Lab::new(setups);
        lab.snapshot_often();
        lab.bugs.extend(bug);
        lab.start_all();
        lab.leader().await;
        let is_wrong = does_wrong(&mut lab).await;
        (is_wrong, logged_bug_took_effect(&lab, bug))
    };
    let wrong = tokio::join!(play(None), play(Some(bug)));
    let expected = ((false, false), (true, true));
    assert_eq!(wrong, expected, "without {bug}, and with it");
}

fn logged_bug_took_effect(lab: &Lab, bug: Option<&str>) -> bool {
    let line = format!("seeded bug {} took effect", bug.unwrap_or_default());
    let mut nodes = lab.setups.keys();
    nodes.any(|&node| lab.cluster.log(node).contains(&line))
}

/// Parses a space-separated Redis command.
fn parse_command(text: &str) -> Cmd {
    let mut tokens = text.split(' ');
    let mut command = cmd(tokens.next().expect("a command"));
    command.arg(tokens.collect::<Vec<_>>());
    command
}

/// Sends the commands to the leader, and returns the response to the last one.
async fn last_response<T: FromRedisValue>(lab: &Lab, commands: &[&str]) -> T {
    let mut redis = lab.cluster.redis(lab.leader().await).await;
    let mut response = redis::Value::Nil;
    for command in commands {
        response = parse_command(command)
            .query_async(&mut redis)
            .await
            .expect(command);
    }
    T::from_redis_value(response).expect("a response of the expected type")
}

/// Kills the third node, sends the commands, and restarts the node so that it catches up by snapshot.
async fn miss(lab: &mut Lab, commands: &[&str]) {
    lab.lead(0).await;
    lab.kill(2);
    let _: redis::Value = last_response(lab, commands).await;
    lab.write("later", 60).await;
    lab.start(2);
    lab.settle().await;
    assert!(lab.log_since_start(2).contains("installing a snapshot"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stale_read_responds_without_a_majority() {
    shows("stale-read", &[Setup::bare("6f"); 3], async |lab| {
        lab.write("k", 1).await;
        lab.settle().await;
        lab.kill(0);
        lab.kill(1);
        lab.cluster.get(2, "k-0").await.is_ok()
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cleartext_values_are_on_the_disk() {
    shows("cleartext-values", &[ALL], async |lab| {
        lab.enter_phase_1().await;
        lab.write("sealed", 60).await;
        lab.settle().await;
        lab.kill(0);
        let rows = disk::values(&lab.data_dir(0));
        let mut written = rows.iter().filter(|row| row.key.starts_with(b"sealed"));
        written.any(|row| row.value[0] != ENCRYPTED)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn gate_two_of_three_accepts_a_bootstrap_without_the_flag() {
    shows("gate-two-of-three", &[WITHOUT_FLAG], async |lab| {
        let call = lab.bootstrap_call().await;
        call.make(&mut lab.admin(0).await).await.is_ok()
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn starts_without_flag_serves_despite_a_sidecar() {
    shows("starts-without-flag", &[ALL], async |lab| {
        lab.bootstrap().await;
        lab.settle().await;
        lab.restart_as(0, WITHOUT_FLAG);
        lab.leads_or_exits(0).await
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sidecar_sync_bugs_skip_an_fsync() {
    let file = async |lab: &mut Lab| unsynced(lab).await.0;
    shows("sidecar-not-synced", &[ALL], file).await;
    let dir = async |lab: &mut Lab| unsynced(lab).await.1;
    shows("sidecar-dir-not-synced", &[ALL], dir).await;
}

/// Traces the system calls of a node while it writes its sidecar three times. Returns whether it ever renames an
/// unsynced file into place, and whether it ever fails to sync the directory after the rename.
async fn unsynced(lab: &mut Lab) -> (bool, bool) {
    let tracer = Tracer::attach(lab.cluster.pid(0));
    lab.enter_phase_1().await;
    lab.rotate(Purpose::Storage).await;
    let events = tracer.detach();
    let path = lab.sidecar_path(0).canonicalize().expect("a sidecar");
    let dir = path.parent().expect("a directory");
    let mut synced = BTreeSet::new();
    let (mut file_unsynced, mut dir_unsynced) = (false, false);
    let (mut written, mut renamed) = (0, false);
    for event in &events {
        match event {
            Event::Sync(file) if file == dir => renamed = false,
            Event::Sync(file) => drop(synced.insert(file)),
            Event::Rename(from, to) if *to == path => {
                written += 1;
                file_unsynced |= !synced.remove(from);
                dir_unsynced |= renamed;
                renamed = true;
            }
            Event::Rename(..) => {}
        }
    }
    assert_eq!(written, 3, "bootstrap, phase 1 and rotation: {events:?}");
    (file_unsynced, dir_unsynced || renamed)
}
