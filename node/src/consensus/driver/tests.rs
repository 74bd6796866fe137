//! A node with a long log to apply goes on with its other work meanwhile.

use std::path::Path;
use std::sync::mpsc::sync_channel;

use raft::eraftpb::ConfState;

use super::*;
use crate::consensus::Origin;
use crate::flags::Flags;
use crate::peers::{self, Peer, Peers};
use crate::wire::{self, command, step};

/// Sends nothing: the cluster is one node.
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

/// A node alone, with a log up to this index, of which its state has nothing.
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
fn nothing_is_due_in_ticks_that_are_slept_through() {
    let dir = tempfile::tempdir().expect("a folder");
    let mut driver = driver(dir.path(), 2);
    let mut slept = 0;
    for _ in 0..100 {
        for _ in 0..driver.idle_ticks() {
            assert!(!driver.node.tick(), "an election or a heartbeat was due");
            slept += 1;
        }
        driver.node.tick();
        driver.settle().expect("a turn of the loop");
    }
    assert!(driver.is_leader(), "it calls its election in time");
    assert!(slept > 300, "it slept through {slept} ticks");
}

#[test]
fn a_new_leader_with_a_long_log_to_apply_does_not_stand_still() {
    const LAST: u64 = 60;
    let dir = tempfile::tempdir().expect("a folder");
    // As after a loss of power: the log is whole, and the state has nothing of it.
    let mut driver = driver(dir.path(), LAST);
    driver.applies_for = Duration::ZERO;
    driver.node.campaign().expect("an election");
    driver.settle().expect("a turn of the loop");
    assert!(driver.is_leader());
    let (applied, committed) = (driver.applied, driver.node.raft.raft_log.committed);
    assert_eq!(committed, LAST + 1, "with the first entry of its term");
    assert!(
        applied < LAST && driver.has_more_to_apply,
        "it applied {applied} entries in one turn"
    );
    let turns = (0..=LAST).take_while(|_| {
        driver.settle().expect("a turn of the loop");
        driver.has_more_to_apply
    });
    assert!(turns.count() > 10);
    assert_eq!(driver.applied, committed);
    assert_eq!(driver.fsm.applied().expect("an index"), committed);
}
