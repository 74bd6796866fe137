//! Tests that a node keeps doing its other work while it applies a long log.

use std::path::Path;
use std::sync::mpsc::sync_channel;

use raft::eraftpb::ConfState;

use super::*;
use crate::consensus::Origin;
use crate::flags::Flags;
use crate::peers::{self, Peer, Peers};
use crate::wire::{self, command, step};

/// An outbox that drops everything, for a single-node cluster.
struct NoPeers;

impl Outbox for NoPeers {
    fn send(&self, _: Message) {}
    fn send_snapshot(&self, _: Message, _: Origin) {}
    fn set_peers(&self, _: &Peers) {}
}

fn write(index: u64) -> Entry {
    let set = wire::Set {
        key: format!("k{index}").into(),
        value: "v".into(),
        ..wire::Set::default()
    };
    let op = Some(step::Op::Set(set));
    let command = Command {
        body: Some(command::Body::Single(wire::Step { op })),
        ..Command::default()
    };
    Entry {
        index,
        term: 1,
        data: entry::frame(index, &entry::command(&command)).into(),
        ..Entry::default()
    }
}

/// Creates a single node whose log has unapplied entries up to index `last`.
fn driver(dir: &Path, last: u64) -> Driver {
    let flags = ["--raftId", "n1"].map(Into::into);
    let flags = Flags::parse_go(flags.into_iter()).expect("flags");
    let encryption = Arc::new(Encryption::new(&flags).expect("no keys"));
    let id = peers::raft_id("n1");
    let peer = Peer {
        id: "n1".to_owned(),
        address: String::new(),
    };
    let voters = ConfState {
        voters: vec![id],
        ..ConfState::default()
    };
    let mut log = RaftLog::open(dir).expect("a log");
    log.bootstrap(voters, Peers::from([(id, peer)]))
        .expect("a bootstrapped log");
    log.append((2..=last).map(write).collect(), None)
        .expect("entries in the log");
    let fsm = Fsm::open(dir, encryption.clone()).expect("a state");
    fsm.skip(1).expect("an applied index");
    let (reports, inbox) = sync_channel(16);
    Driver::new(DriverSetup {
        id,
        log,
        fsm: Arc::new(fsm),
        encryption,
        outbox: Arc::new(NoPeers),
        inbox,
        reports,
        status: watch::channel(Arc::new(Status::default())).0,
        snapshot_count: 10_000,
        campaign_first: false,
    })
    .expect("a driver")
}

#[test]
fn idle_ticks_skip_no_timers() {
    let dir = tempfile::tempdir().expect("temp dir");
    let mut driver = driver(dir.path(), 2);
    let mut slept = 0;
    for _ in 0..100 {
        for _ in 0..driver.idle_ticks() {
            assert!(!driver.node.tick(), "an election or a heartbeat was due");
            slept += 1;
        }
        driver.node.tick();
        driver.settle().expect("loop iteration");
    }
    assert!(
        driver.is_leader(),
        "the node should have won an election by now"
    );
    assert!(slept > 300, "slept through only {slept} ticks");
}

#[test]
fn new_leader_applies_backlog_in_time_slices() {
    const LAST: u64 = 60;
    let dir = tempfile::tempdir().expect("temp dir");
    // Simulate a power loss: the log is intact, but none of it has been applied.
    let mut driver = driver(dir.path(), LAST);
    driver.applies_for = Duration::ZERO;
    driver.node.campaign().expect("an election");
    driver.settle().expect("loop iteration");
    assert!(driver.is_leader());
    let (applied, committed) = (driver.applied, driver.node.raft.raft_log.committed);
    assert_eq!(
        committed,
        LAST + 1,
        "includes the first entry of the new term"
    );
    assert!(
        applied < LAST && driver.has_more_to_apply,
        "applied {applied} entries in one iteration"
    );
    let turns = (0..=LAST).take_while(|_| {
        driver.settle().expect("loop iteration");
        driver.has_more_to_apply
    });
    assert!(turns.count() > 10);
    assert_eq!(driver.applied, committed);
    assert_eq!(driver.fsm.applied().expect("an index"), committed);
}
