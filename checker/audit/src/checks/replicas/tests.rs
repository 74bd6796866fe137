//! Tests that replicas stopped at arbitrary points of the same log are never reported as different, and that a skipped
//! entry is detected whenever it is observable.

use proptest::prelude::*;

use super::*;
use crate::checks::CONVERGED as ID;
use crate::disk::{DiskContents, Row, Table};
use crate::inspect::state::{KnownIndex, State};

/// A log entry that sets a key to the entry's index, or deletes the key.
#[derive(Clone, Copy, Debug)]
struct Write {
    key: u8,
    deletes: bool,
}

/// Returns the state of a node that has applied `applied` entries, except for the entry at `skips`.
fn replica(node: &str, log: &[Write], applied: usize, skips: Option<usize>) -> Replica {
    let mut rows = BTreeMap::new();
    for (at, write) in log.iter().enumerate().take(applied) {
        if skips == Some(at) {
            continue;
        }
        let (key, index) = (vec![write.key], at as u64 + 1);
        let digest = Some(index);
        if write.deletes {
            rows.remove(&key)
        } else {
            rows.insert(key, Version { index, digest })
        };
    }
    Replica {
        node: node.to_owned(),
        path: PathBuf::from("fsm.db"),
        applied: applied as u64,
        snapshot: 0,
        stamps: Stamps::Indexes,
        rows,
        unknown: BTreeSet::new(),
    }
}

/// Compares replicas, none of which is exempt from catching up.
fn compare(replicas: &Replicas, findings: &mut Violations) -> Result<String, String> {
    replicas.compare(&Clock::default(), &|_| None, findings)
}

fn found(all: Vec<Replica>) -> u64 {
    let apart = Vec::new();
    let mut findings = Violations::default();
    let compared = compare(&Replicas { all, apart }, &mut findings);
    let found = findings.of(ID).findings;
    assert!(found == 0 || compared.is_ok());
    found
}

fn log() -> impl Strategy<Value = Vec<Write>> {
    let write = (0..6_u8, prop::bool::weighted(0.2));
    let write = write.prop_map(|(key, deletes)| Write { key, deletes });
    prop::collection::vec(write, 1..40)
}

proptest! {
    #[test]
    fn lagging_replicas_never_differ(log in log(), one in 0..40_usize, other in 0..40_usize, third in 0..40_usize) {
        let stops = [one, other, third].map(|stop| stop.min(log.len()));
        let names = ["n1", "n2", "n3"];
        let all = names.iter().zip(stops).map(|(name, stop)| replica(name, &log, stop, None)).collect();
        prop_assert_eq!(found(all), 0);
    }

    /// At equal indexes, a skipped write is detected if and only if skipping it changes the state.
    #[test]
    fn detects_skipped_write_at_same_index(log in log(), skipped in 0..40_usize) {
        let skips = skipped % log.len();
        let complete = replica("n1", &log, log.len(), None);
        let other = replica("n2", &log, log.len(), Some(skips));
        let differs = complete.rows != other.rows;
        prop_assert_eq!(found(vec![complete, other]) > 0, differs);
    }

    /// Replicas at different indexes are compared on the rows that both must have.
    #[test]
    fn detects_skipped_write_at_different_indexes(log in log(), skipped in 0..40_usize, stop in 0..40_usize) {
        let skips = skipped % log.len();
        let stop = stop.clamp(skips, log.len());
        let last = log.iter().rposition(|write| write.key == log[skips].key);
        let lagging = replica("n2", &log, stop, Some(skips));
        // Give n1 one more entry, for an unrelated key, so that it is always ahead of n2.
        let more = [&log[..], &[Write { key: 200, deletes: false }]].concat();
        let ahead = replica("n1", &more, more.len(), None);
        let is_seen = last == Some(skips) && !log[skips].deletes && stop > skips;
        prop_assert_eq!(found(vec![ahead, lagging]) > 0, is_seen);
    }
}

#[test]
fn no_comparable_rows_is_inconclusive() {
    let log = [0, 1, 0, 1].map(|key| Write {
        key,
        deletes: false,
    });
    let mut findings = Violations::default();
    let (lagging, ahead) = (replica("n1", &log, 2, None), replica("n2", &log, 4, None));
    let replicas = Replicas {
        all: vec![lagging, ahead],
        apart: Vec::new(),
    };
    let result = compare(&replicas, &mut findings);
    assert_eq!(
        result,
        Err("n1 at index 2 has no comparable rows with n2 at index 4".to_owned())
    );
    assert!(compare(&Replicas::default(), &mut findings).is_err());
}

/// Row timestamps do not show which entries a node has applied, so replicas at different indexes are not compared.
#[test]
fn compares_timestamped_rows_only_at_same_index() {
    let log = [0, 1, 0, 1].map(|key| Write {
        key,
        deletes: false,
    });
    let clocked = |node: &str, stop: usize, skips: Option<usize>| {
        let mut replica = replica(node, &log, stop, skips);
        replica.stamps = Stamps::Clock;
        for version in replica.rows.values_mut() {
            version.index += 1 << 60;
        }
        replica
    };
    let complete = || clocked("n1", 4, None);
    assert_eq!(found(vec![complete(), clocked("n2", 4, None)]), 0);
    assert_eq!(found(vec![complete(), clocked("n2", 4, Some(3))]), 1);
    let apart = Vec::new();
    let all = vec![complete(), clocked("n2", 3, None)];
    let mut findings = Violations::default();
    let replicas = Replicas { all, apart };
    assert!(replicas.several() && compare(&replicas, &mut findings).is_err());
    assert_eq!(findings.of(ID).findings, 0);
}

#[test]
fn compares_lagging_replicas_with_each_other() {
    let log = [0, 1, 0, 1].map(|key| Write {
        key,
        deletes: false,
    });
    for (stamps, skips) in [
        (Stamps::Clock, None),
        (Stamps::Clock, Some(1)),
        (Stamps::Indexes, None),
        (Stamps::Indexes, Some(1)),
    ] {
        let nodes = [
            ("n1", 4, None),
            ("n2", 4, None),
            ("n3", 2, None),
            ("n4", 2, skips),
        ];
        let all = nodes.map(|(node, stop, skips)| Replica {
            stamps,
            ..replica(node, &log, stop, skips)
        });
        let replicas = Replicas {
            all: all.into(),
            apart: Vec::new(),
        };
        let mut findings = Violations::default();
        let _ = compare(&replicas, &mut findings);
        assert_eq!(findings.of(ID).findings, u64::from(skips.is_some()));
    }
}

/// Rows that each process writes locally are expected to differ.
#[test]
fn ignores_unlogged_rows() {
    let found = |node: u8| {
        let row = |user: &str, time: u64, value: u8| Row {
            encoded_key: None,
            key: [user.as_bytes(), &(!time).to_be_bytes()].concat(),
            value: [&[0; 9][..], &[value]].concat(),
            offset: None,
            seq: time,
        };
        let rows = vec![
            row("!own|1", 70 + u64::from(node), node),
            row("!redis|str|k", 90, 1),
        ];
        let table = Table {
            path: PathBuf::from("fsm.db/000001.sst"),
            rows,
            bare: 0,
            live: true,
            inflated: Vec::new(),
        };
        DiskContents {
            tables: vec![table],
            stamps: Stamps::Clock,
            unlogged: &[b"!own|"],
            ..DiskContents::default()
        }
    };
    for (node, unlogged) in [(1, true), (2, true), (2, false)] {
        let mut found = found(node);
        if !unlogged {
            found.unlogged = &[];
        }
        let clock = Clock::default();
        let known = KnownIndex {
            applied: 40,
            clock: &clock,
        };
        let state = State::at(&found, Some(known)).unwrap_or_else(|why| panic!("{why}"));
        let users: Vec<_> = state
            .rows
            .keys()
            .map(|key| key.escape_ascii().to_string())
            .collect();
        let expected: &[&str] = if unlogged {
            &["!redis|str|k"]
        } else {
            &["!own|1", "!redis|str|k"]
        };
        assert_eq!(users, expected);
        // A state without an applied index cannot be compared.
        assert!(State::of(&found).is_err());
    }
}

/// The value that such a row had at the common index is lost, so it is not compared.
#[test]
fn rows_that_are_overwritten_in_place_are_unknown() {
    let row = |user: &str, time: u64, flags: u8, body: &[u8]| Row {
        encoded_key: None,
        key: [user.as_bytes(), &(!time).to_be_bytes()].concat(),
        value: [&[flags][..], &[0; 8], body].concat(),
        offset: None,
        seq: time,
    };
    let rows = vec![
        row("counter", 0, 0, b"1"),
        row("retired", 90, 1, b"\0elastickv:retired"),
        row("deleted", 90, 1, b""),
        row("lookalike", 90, 0, b"\0elastickv:retired"),
    ];
    let found = DiskContents {
        tables: vec![Table {
            path: PathBuf::from("fsm.db/000001.sst"),
            rows,
            bare: 0,
            live: true,
            inflated: Vec::new(),
        }],
        stamps: Stamps::Clock,
        ..DiskContents::default()
    };
    let known = KnownIndex {
        applied: 40,
        clock: &Clock::default(),
    };
    let state = State::at(&found, Some(known)).unwrap();
    assert_eq!(Vec::from_iter(state.unknown), [b"counter", b"retired"]);
}

/// Replicas are compared as of a common log index, even if some of them have applied later writes.
#[test]
fn later_writes_do_not_hide_earlier_differences() {
    const RETAINED: &str = "_meta_min_retained_ts";
    let (before, at, after) = (70_u64, 80, 90);
    let clock = Clock::of(&[(before, 30), (at, 40), (after, 41)]);
    // Each version is a timestamp and a value.
    let replica = |node: &str, versions: &[(u64, u8)], retained: u64| {
        let row = |(time, value): &(u64, u8)| Row {
            encoded_key: None,
            key: [b"!redis|str|k", &(!time).to_be_bytes()[..]].concat(),
            value: [&[0; 9][..], &[*value]].concat(),
            offset: None,
            seq: *time,
        };
        let mark = Row {
            encoded_key: None,
            key: RETAINED.into(),
            value: retained.to_le_bytes().to_vec(),
            offset: None,
            seq: 1,
        };
        let table = Table {
            path: PathBuf::from("fsm.db/000001.sst"),
            rows: versions.iter().map(row).chain([mark]).collect(),
            bare: 0,
            live: true,
            inflated: Vec::new(),
        };
        let found = DiskContents {
            tables: vec![table],
            stamps: Stamps::Clock,
            ..DiskContents::default()
        };
        let known = KnownIndex {
            applied: 40,
            clock: &clock,
        };
        let state = State::at(&found, Some(known)).unwrap_or_else(|why| panic!("{why}"));
        let version = |(key, newest): (&&[u8], &Newest<'_>)| {
            let digest = newest.row.value.last().copied().map(u64::from);
            let index = newest.stamp;
            (key.to_vec(), Version { index, digest })
        };
        Replica {
            node: node.to_owned(),
            path: state.path,
            applied: state.applied,
            snapshot: 0,
            stamps: Stamps::Clock,
            rows: state.rows.iter().map(version).collect(),
            unknown: state.unknown.iter().map(|key| key.to_vec()).collect(),
        }
    };
    let compared = |other: Replica| {
        let all = vec![replica("n1", &[(before, 1), (at, 2), (after, 3)], 0), other];
        let mut findings = Violations::default();
        let apart = Vec::new();
        let result = compare(&Replicas { all, apart }, &mut findings);
        (result, findings.of(ID).findings)
    };
    let (result, found) = compared(replica("n2", &[(before, 1), (at, 2)], 0));
    assert_eq!(
        result,
        Ok("Both replicas match: 1 row at index 40".to_owned())
    );
    assert_eq!(found, 0);
    let (_, found) = compared(replica("n2", &[(before, 1), (after, 3)], 0));
    assert_eq!(found, 1, "the version at the compared index is missing");
    // The version at the compared index may have been garbage-collected.
    let (result, found) = compared(replica("n2", &[(after, 3)], after));
    assert!(result.is_err() && found == 0, "{result:?}");
}

#[test]
fn classifies_missing_rows() {
    let log: Vec<Write> = (0..60)
        .map(|key| Write {
            key,
            deletes: false,
        })
        .collect();
    let mechanism = |lost: Vec<u64>, snapshot| {
        let mut state = replica("n2", &log, log.len(), None);
        state.snapshot = snapshot;
        state
            .rows
            .retain(|_, version| !lost.contains(&version.index));
        let all = vec![replica("n1", &log, log.len(), None), state];
        let mut findings = Violations::default();
        let apart = Vec::new();
        compare(&Replicas { all, apart }, &mut findings).unwrap();
        findings.of(ID).kept[0].mechanism.clone().unwrap()
    };
    let scattered = || (10..40).step_by(2).collect();
    assert_eq!(
        mechanism((10..40).collect(), 50),
        "a stretch of the log is missing"
    );
    assert_eq!(
        mechanism(scattered(), 50),
        "rows from before a snapshot are missing"
    );
    assert_eq!(mechanism(scattered(), 20), "single entries are missing");
    assert_eq!(mechanism(vec![10, 11], 0), "single entries are missing");
}

/// After the log has been compacted, row timestamps still show when the writes happened.
#[test]
fn reports_lost_range_by_timestamp_without_log() {
    let noon_ms = 12 * 3_600_000_u64;
    let state = |node: &str, keys: u64| Replica {
        node: node.to_owned(),
        path: PathBuf::from("fsm.db"),
        applied: 40,
        snapshot: 0,
        stamps: Stamps::Clock,
        unknown: BTreeSet::new(),
        rows: (0..keys)
            .map(|key| {
                let index = (noon_ms + key * 1000) << 16;
                let digest = Some(key);
                (vec![key as u8], Version { index, digest })
            })
            .collect(),
    };
    let all = vec![state("n1", 5), state("n2", 9), state("n3", 9)];
    let mut findings = Violations::default();
    let apart = Vec::new();
    assert!(compare(&Replicas { all, apart }, &mut findings).is_ok());
    let broken = findings.of(ID);
    assert_eq!((broken.findings, broken.places), (1, 4));
    let message = &broken.kept[0].explanation;
    let span = "n1 has applied index 40 but is missing writes committed from 12:00:05.000 UTC";
    assert!(
        message.starts_with(span) && message.contains("12:00:08.000"),
        "{message}"
    );
}
