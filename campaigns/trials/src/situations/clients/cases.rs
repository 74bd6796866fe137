//! Runs in which each situation happened, paired with runs in which it nearly did.

use std::ops::Range;

use elle_rs::history::{Action, Key, Kind, Step};
use keyquake_record::FaultStep::{Effective, HealFailed, Healed, Ineffective};
use keyquake_record::{KeyChange, NumberedChange, WatchMessage};
use keyquake_workloads::Protocol;
use serde_json::json;

use super::ClientEvents;
use super::fixture::{Fixture, Outcome};

const OK: Outcome = (Kind::Ok, None);
const TIMEOUT: Outcome = (Kind::Info, Some("timeout: no response"));
const RESET: Outcome = (Kind::Info, Some("connection: reset"));
const REFUSED: Outcome = (Kind::Fail, Some("connect: refused"));
const REJECTED: Outcome = (Kind::Fail, Some("not-leader: no leader"));

const ALL: &[u16] = &[0, 1, 2];
const LEADER_LINKS: &[(u16, u16)] = &[(0, 1), (0, 2)];

/// Pairs of a run with the situation and a near miss.
type Pairs = Vec<(Fixture, Fixture)>;

/// Returns situation IDs, each with a run in which it happened and a run in which it did not.
pub fn cases() -> Vec<(&'static str, ClientEvents, ClientEvents)> {
    use Protocol::{Dynamo, Grpc, Resp, S3, Sqs};
    let situations = [
        ("write-at-leader-change", writes(Resp)),
        ("grpc-write-at-leader-change", writes(Grpc)),
        ("dynamo-write-at-leader-change", writes(Dynamo)),
        ("s3-write-at-leader-change", writes(S3)),
        ("sqs-write-at-leader-change", writes(Sqs)),
        ("read-on-deposed-leader", reads(Resp)),
        ("grpc-read-on-deposed-leader", reads(Grpc)),
        ("dynamo-read-on-deposed-leader", reads(Dynamo)),
        ("s3-read-on-deposed-leader", reads(S3)),
        ("sqs-read-on-deposed-leader", reads(Sqs)),
        ("concurrent-transactions", transactions()),
        ("cross-group-transactions", cross_group_transactions()),
        ("watcher-behind-compaction", compactions()),
        ("watch-across-leader-change", watches()),
        ("crash-during-task", task_crashes()),
        ("task-on-full-disk", full_disks()),
        ("all-nodes-crash", cluster_crashes()),
        ("long-failover", long_failovers()),
    ];
    situations
        .into_iter()
        .flat_map(|(id, pairs)| {
            pairs
                .into_iter()
                .map(move |(hit, miss)| (id, hit.events(), miss.events()))
        })
        .collect()
}

fn over(protocol: Protocol) -> Fixture {
    match protocol {
        Protocol::Sqs => Fixture::new("queue", protocol),
        _ => Fixture::new("register", protocol),
    }
}

fn other_than(protocol: Protocol) -> Protocol {
    *Protocol::ALL
        .iter()
        .find(|other| **other != protocol)
        .unwrap()
}

/// Returns a run in which a fault holds the leader from 1 s to 6 s, and node 1 leads from 4 s on.
fn failover(protocol: Protocol, kind: &str) -> Fixture {
    over(protocol)
        .fault(kind, &[0], 1_000..6_000)
        .leader(1, 4_000)
}

fn against<const N: usize>(hit: Fixture, misses: [Fixture; N]) -> Pairs {
    misses.map(|miss| (hit.clone(), miss)).into()
}

fn writes(protocol: Protocol) -> Pairs {
    let killed = |time, outcome| failover(protocol, "kill").write(0, time, outcome);
    let paused = || failover(protocol, "pause");
    let stuck = |run: Fixture| run.write(0, 1_100..2_100, TIMEOUT);
    let without_fault = |time| over(protocol).leader(1, 4_000).write(0, time, OK);
    [
        against(
            killed(995..1_010, RESET),
            [
                killed(995..1_010, OK),
                killed(995..1_030, REFUSED),
                killed(1_030..1_031, RESET),
                killed(1_100..2_100, TIMEOUT),
            ],
        ),
        against(
            stuck(paused()),
            [
                stuck(over(protocol).fault("pause", &[0], 1_000..6_000)),
                stuck(failover(other_than(protocol), "pause")),
                stuck(paused().replace(Effective, Ineffective)),
                paused().write(0, 4_100..5_100, TIMEOUT),
                paused().write(0, 1_100..1_101, REJECTED),
                paused().read(0, 1_100..2_100, TIMEOUT),
            ],
        ),
        against(without_fault(2_900..4_100), [without_fault(3_990..4_010)]),
    ]
    .concat()
}

fn reads(protocol: Protocol) -> Pairs {
    let read = |run: Fixture| run.read(0, 4_500..5_500, TIMEOUT);
    let paused = || failover(protocol, "pause");
    let partitioned = |cuts| {
        over(protocol)
            .partition(cuts, 1_000..6_000)
            .leader(1, 4_000)
    };
    [
        against(
            read(paused()),
            [
                read(failover(protocol, "kill").down(0, 1_000..6_000)),
                read(failover(other_than(protocol), "pause")),
                paused().read(0, 3_500..4_500, TIMEOUT),
                paused().read(0, 5_990..6_010, OK),
                paused().read(1, 4_500..4_510, OK),
                paused().read(0, 4_500..5_500, REFUSED),
                paused().write(0, 4_500..5_500, TIMEOUT),
            ],
        ),
        against(
            read(partitioned(LEADER_LINKS)),
            [
                read(partitioned(&[(0, 1)])),
                read(partitioned(LEADER_LINKS).down(0, 4_200..6_000)),
            ],
        ),
    ]
    .concat()
}

/// Returns a run in which an append to keys 0 and 1 times out between 100 and 200 ms, with a second append.
fn appends(keys: [Key; 2], time: Range<u64>, outcome: Outcome) -> Fixture {
    let append = |keys: [Key; 2]| Action::Txn {
        steps: keys.map(|key| Step::Append { key, value: 1 }).into(),
    };
    Fixture::new("append", Protocol::Resp)
        .operation(append([0, 1]), 0, 100..200, TIMEOUT)
        .operation(append(keys), 1, time, outcome)
}

fn transactions() -> Pairs {
    let twice = |workload, function, value, start| {
        Fixture::new(workload, Protocol::Resp)
            .object(function, &value, 0, 100..200, OK)
            .object(function, &value, 1, start..300, OK)
    };
    let transfers = |start| twice("bank", "transfer", json!({"from": 1, "to": 2}), start);
    let steps = |step| {
        twice(
            "transaction",
            "txn",
            json!([[step, 1, 5], [step, 2, 6]]),
            150,
        )
    };
    vec![
        (appends([1, 2], 150..250, OK), appends([1, 2], 201..250, OK)),
        (
            appends([1, 2], 120..180, OK),
            appends([1, 2], 120..180, REJECTED),
        ),
        (appends([1, 2], 50..150, OK), appends([2, 3], 50..150, OK)),
        (appends([1, 0], 50..250, OK), appends([1, 1], 50..250, OK)),
        (transfers(150), transfers(250)),
        (steps("w"), steps("r")),
    ]
}

fn cross_group_transactions() -> Pairs {
    let run = |keys, groups| appends(keys, 150..250, OK).groups(groups);
    against(run([1, 2], 2), [run([1, 3], 2), run([1, 2], 1)])
}

fn event(revision: u64) -> WatchMessage {
    let change = KeyChange::deletion(b"key");
    WatchMessage::Events(vec![NumberedChange { revision, change }])
}

fn watching() -> Fixture {
    Fixture::new("watch", Protocol::Resp).watch(1, 500, event(5))
}

fn compactions() -> Pairs {
    let canceled = |id| watching().watch(id, 900, WatchMessage::Compacted(9));
    let receives = |revision| canceled(2).watch(1, 950, event(revision));
    vec![(canceled(1), canceled(2)), (receives(6), receives(9))]
}

fn watches() -> Pairs {
    let changed = || watching().leader(1, 4_000);
    against(
        changed().watch(1, 4_500, event(6)),
        [
            watching().watch(1, 4_500, event(6)),
            changed().watch(2, 4_500, event(6)),
            changed().watch(2, 600, event(6)).watch(1, 4_500, event(6)),
        ],
    )
}

fn step(kind: &str) -> Fixture {
    over(Protocol::Resp).fault(kind, &[0], 2_000..2_030)
}

fn task_crashes() -> Pairs {
    let killed = |kind| step(kind).fault("kill", &[0], 2_010..3_000);
    against(
        killed("task"),
        [
            killed("rotate-key"),
            killed("task").replace(Effective, Ineffective),
            step("task").fault("kill", &[0], 2_025..3_000),
            step("task").fault("kill", &[0], 1_900..3_000),
            step("task").fault("kill", &[1], 2_010..3_000),
            step("task").fault("pause", &[0], 2_010..3_000),
        ],
    )
}

fn full_disks() -> Pairs {
    let full = |node, time| step("task").fault("full-disk", &[node], time);
    against(
        full(0, 1_000..3_000),
        [
            full(1, 1_000..3_000),
            full(0, 1_000..1_900),
            full(0, 1_990..3_000),
            full(0, 1_000..3_000).down(0, 1_200..2_900),
        ],
    )
}

fn cluster_crashes() -> Pairs {
    let served = |write| {
        over(Protocol::Resp)
            .write(0, 100..110, write)
            .read(0, 7_000..7_010, OK)
    };
    let crash = |run: Fixture| run.fault("power-loss", ALL, 1_000..3_000);
    let staggered = |restart| {
        served(OK)
            .fault("kill", &[0], 1_000..5_000)
            .down(0, 1_000..restart)
            .fault("kill", &[1, 2], 3_000..5_000)
    };
    let with_spare = || crash(served(OK).fault("member", &[3], 200..300));
    vec![
        (crash(served(OK)), crash(served(TIMEOUT))),
        (
            crash(served(OK)),
            served(OK).fault("restart", ALL, 1_000..3_000),
        ),
        (staggered(4_000), staggered(2_000)),
        (with_spare().down(3, 300..8_000), with_spare()),
    ]
}

fn long_failovers() -> Pairs {
    let request_at = |at| over(Protocol::Resp).write(1, at..at + 1_000, TIMEOUT);
    let paused = |nodes, until| request_at(7_000).fault("pause", nodes, 1_000..until);
    let killed = |restart| {
        request_at(7_000)
            .fault("kill", &[0], 1_000..9_000)
            .down(0, 1_000..restart)
    };
    [
        against(
            paused(&[0], 9_000),
            [
                paused(&[0], 5_000),
                paused(&[2], 9_000),
                paused(ALL, 9_000),
                request_at(500).fault("pause", &[0], 1_000..9_000),
            ],
        ),
        against(killed(8_500), [killed(3_000)]),
    ]
    .concat()
}

#[test]
fn crashes_without_recovery_are_counted_separately() {
    let events = step("task")
        .write(0, 100..110, OK)
        .fault("kill", ALL, 2_010..3_000)
        .replace(Healed, HealFailed)
        .read(0, 4_000..5_000, TIMEOUT)
        .events();
    for tally in [events.crashes_during_task(), events.whole_cluster_crashes()] {
        assert_eq!((tally.reached, tally.unrecovered), (0, 1));
    }
}
