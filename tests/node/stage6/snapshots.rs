//! Catching up by snapshot past encryption entries, and restarting on a compacted log.

use elastickv_wire::RaftAdminStatusResponse;

use crate::kit::members::As;
use crate::kit::sidecar::bytes_of;
use crate::kit::{Lab, Purpose, Refused, Setup, disk, scaled};

const ALL: Setup = Setup::all("6f");

/// A step of the rollout that happens while a follower is down.
#[derive(Clone, Copy, Debug, PartialEq, PartialOrd)]
enum Until {
    Bootstrap,
    Phase1,
    StorageRotation,
    Phase2,
    RaftRotation,
}
const STEPS: [Until; 5] = [
    Until::Bootstrap,
    Until::Phase1,
    Until::StorageRotation,
    Until::Phase2,
    Until::RaftRotation,
];

async fn step(lab: &mut Lab, step: Until) {
    match step {
        Until::Bootstrap => drop(lab.bootstrap().await),
        Until::Phase1 => drop(lab.enable(Purpose::Storage).await),
        Until::StorageRotation => drop(lab.rotate(Purpose::Storage).await),
        Until::Phase2 => drop(lab.enable(Purpose::Raft).await),
        Until::RaftRotation => drop(lab.rotate(Purpose::Raft).await),
    }
    lab.settle().await;
}

/// Makes a follower miss each step from `from` through `to`, and catch up by snapshot. A cutover needs every member
/// to be up, so the follower is restarted after each step.
async fn away(from: Until, to: Until) {
    println!("away from {from:?} to {to:?}");
    let mut lab = Lab::snapshotting(3, ALL).await;
    lab.lead(0).await;
    lab.write("first", 10).await;
    for step_ in STEPS.into_iter().filter(|step| *step <= to) {
        let cutover = matches!(step_, Until::Phase1 | Until::Phase2);
        if step_ >= from {
            lab.settle().await;
            lab.lead(0).await;
            if cutover {
                // The follower is killed right after the cutover call, so it may never receive the entry itself.
                let call = match step_ {
                    Until::Phase1 => lab.enable_call(Purpose::Storage).await,
                    _ => lab.enable_call(Purpose::Raft).await,
                };
                lab.done(&call).await;
            }
            lab.cluster.kill(2);
        }
        if !(cutover && step_ >= from) {
            step(&mut lab, step_).await;
        }
        if step_ >= from {
            catch_up_by_snapshot(&mut lab, &format!("{step_:?}")).await;
        }
    }
    finish(&mut lab).await;
}

async fn catch_up_by_snapshot(lab: &mut Lab, name: &str) {
    let missed = lab.keys_of(0).raft_applied_index;
    lab.write(name, 120).await;
    let cut = move |s: &RaftAdminStatusResponse| s.last_snapshot_index > missed;
    for node in [0, 1] {
        lab.cluster.until(node, "snapshot", cut).await;
    }
    lab.start(2);
    lab.settle().await;
    let log = lab.log_since_start(2);
    assert!(
        log.contains("installing a snapshot"),
        "the follower must have installed a snapshot: {log}"
    );
}

/// Checks that the follower's state is complete. It must serve reads and writes as the leader, and survive another
/// restart.
async fn finish(lab: &mut Lab) {
    lab.check_on(2).await;
    lab.lead(2).await;
    lab.write("under-n3", 10).await;
    lab.restart(2);
    lab.settle().await;
    lab.check_everywhere().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_misses_one_step_after_another() {
    away(Until::Bootstrap, Until::RaftRotation).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_misses_bootstrap_and_several_rotations() {
    let mut lab = Lab::snapshotting(3, ALL).await;
    lab.write("first", 10).await;
    lab.settle().await;
    lab.lead(0).await;
    lab.cluster.kill(2);
    lab.bootstrap().await;
    for purpose in [Purpose::Storage, Purpose::Raft, Purpose::Storage] {
        lab.rotate(purpose).await;
    }
    catch_up_by_snapshot(&mut lab, "missed").await;
    assert_eq!(lab.keys_of(2).keys.len(), 5);
    lab.enable(Purpose::Storage).await;
    lab.enable(Purpose::Raft).await;
    finish(&mut lab).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_misses_rotations_of_both_keys_in_phase_2() {
    let mut lab = Lab::snapshotting(3, ALL).await;
    let cutover = lab.enter_phase_2().await;
    lab.settle().await;
    lab.lead(0).await;
    lab.cluster.kill(2);
    lab.rotate(Purpose::Storage).await;
    lab.rotate(Purpose::Raft).await;
    // Restart n2 to advance its epoch too. The log then has entries encrypted with keys that n3 has never seen.
    lab.restart(1);
    catch_up_by_snapshot(&mut lab, "missed").await;
    finish(&mut lab).await;
    lab.settle().await;
    lab.kill_all();
    for node in 0..3 {
        assert_snapshot_header(&lab, node, cutover);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_restarts_on_a_log_compacted_far_past_its_sidecar() {
    let mut lab = Lab::snapshotting(3, ALL).await;
    lab.enter_phase_2().await;
    lab.settle().await;
    for round in 0..3 {
        let newest = lab.keys_of(0).raft_applied_index;
        lab.write(&format!("round-{round}"), 130).await;
        let cut = move |s: &RaftAdminStatusResponse| s.last_snapshot_index > newest + 60;
        for node in 0..3 {
            lab.cluster.until(node, "snapshot", cut).await;
        }
        lab.restart(2);
        lab.settle().await;
        lab.kill_all();
        lab.start_all();
        lab.settle().await;
    }
    lab.check_everywhere().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_killed_while_catching_up_recovers() {
    let mut lab = Lab::snapshotting(3, ALL).await;
    lab.enter_phase_2().await;
    lab.settle().await;
    lab.lead(0).await;
    lab.cluster.kill(2);
    lab.rotate(Purpose::Storage).await;
    lab.rotate(Purpose::Raft).await;
    lab.write("missed", 150).await;
    let tries = scaled(4, 30);
    for life in 0..tries {
        lab.start(2);
        let delay = std::time::Duration::from_millis(15 + 97 * life % 120);
        tokio::time::sleep(delay).await;
        lab.cluster.kill(2);
    }
    lab.start(2);
    lab.settle().await;
    finish(&mut lab).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_snapshot_does_not_let_an_old_member_skip_the_bootstrap() {
    for old in [Setup::bare("6a"), Setup::bare("6b")] {
        println!("{old:?}");
        let mut lab = Lab::new(&[Setup::all("6b"), Setup::all("6b"), old]);
        lab.snapshot_often();
        lab.start_all();
        lab.lead(0).await;
        lab.cluster.kill(2);
        let index = lab.bootstrap().await.index;
        lab.write("meanwhile", 120).await;
        for _ in 0..2 {
            lab.start(2);
            let code = lab.cluster.exit_code(2).await;
            let log = lab.log_since_start(2);
            assert_eq!(code, Some(1), "{log}");
            assert!(log.contains("halting apply"), "{log}");
            assert!(log.contains("ErrKEKNotConfigured"), "{log}");
            assert!(
                disk::applied(&lab.data_dir(2)) < index,
                "{old:?} passed {index}"
            );
            assert_eq!(lab.sidecar(2), None);
            assert!(disk::writers(&lab.data_dir(2)).is_empty());
        }
        lab.restart_as(2, Setup::all("6b"));
        lab.settle().await;
        lab.check_everywhere().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn guards_reject_the_disk_of_a_5d_member_past_the_bootstrap() {
    let mut lab = Lab::new(&[Setup::all("6f"), Setup::all("6f"), Setup::bare("5d")]);
    lab.snapshot_often();
    lab.start_all();
    lab.write("before", 5).await;
    lab.lead(0).await;
    lab.cluster.kill(2);
    let index = lab.bootstrap().await.index;
    lab.write("meanwhile", 120).await;
    // The 5d node can catch up, because it ignores the snapshot's encryption rows and no value is encrypted yet.
    lab.start(2);
    lab.cluster
        .until(2, "catching up", move |s| s.applied_index > index)
        .await;
    lab.check_on(2).await;
    // The snapshot has moved the node past the bootstrap entry without creating a sidecar, so a release with startup
    // guards refuses to start. The node must be replaced as if it had lost its disk.
    lab.kill(2);
    lab.setups.insert(2, Setup::all("6f"));
    let guard = "ErrSidecarBehindRaftLog";
    lab.refuses_to_start(2, guard, "--encryptionSidecarPath")
        .await;
    lab.remove(2).await;
    std::fs::remove_dir_all(lab.data_dir(2)).expect("a wiped disk");
    lab.join(2, Setup::all("6f"), As::Voter).await;
    lab.enable(Purpose::Storage).await;
    lab.write("sealed", 5).await;
    lab.check_everywhere().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_joining_node_is_registered_before_it_becomes_a_member() {
    let mut lab = Lab::started(3, ALL).await;
    lab.enter_phase_1().await;
    lab.rotate(Purpose::Storage).await;
    lab.settle().await;
    let id = lab.full_node_id(3);
    // The new member has not been started, so the leader cannot check its capability.
    let absent = Refused::because_of(id);
    lab.refuses("add a member", &absent, async |lab, leader| {
        let added = lab.add(leader, 3, As::Learner).await;
        added.map(|index| format!("at {index}"))
    })
    .await;
    // The snapshot that a joining node receives ends at the entry that added the node.
    let index = lab.join(3, ALL, As::Learner).await;
    let snapshot = format!("fsm-snap/{index:016x}.fsm");
    let snapshot = std::fs::read(lab.data_dir(3).join(snapshot)).expect("a snapshot");
    for dek in lab.keys_of(0).keys.keys() {
        let slot = [&dek.to_be_bytes()[..], b"|", &(id as u16).to_be_bytes()].concat();
        let row = [b"!encryption|writers|", &slot[..]].concat();
        let is_there = snapshot.windows(row.len()).any(|bytes| bytes == row);
        assert!(is_there, "no row under key {dek}");
    }
}

/// Asserts that every snapshot at or above the cutover has the cutover index in its header.
fn assert_snapshot_header(lab: &Lab, node: usize, cutover: u64) {
    let mut seen = 0;
    for (path, bytes) in bytes_of(&lab.data_dir(node).join("fsm-snap")) {
        let name = path.file_stem().and_then(|name| name.to_str());
        let index = name.and_then(|name| u64::from_str_radix(name, 16).ok());
        if index.is_some_and(|index| index >= cutover) {
            assert_eq!(&bytes[..8], b"EKVTHLC2", "{}", path.display());
            assert_eq!(bytes[18..26], cutover.to_be_bytes(), "{}", path.display());
            seen += 1;
        }
    }
    assert!(seen > 0, "no snapshot above {cutover}");
}

mod slow {
    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn a_follower_misses_each_step_alone() {
        for step in STEPS {
            away(step, step).await;
        }
    }
}
