//! The differences between replicas, put together: a replica that lost a stretch of the log lacks
//! thousands of rows, and that is one finding.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use keyquake_invariants::Anomaly;
use keyquake_judge::{Finding, Location, Place};

use super::CONVERGED as ID;
use crate::disk::Stamps;
use crate::finding::{Findings, finding};
use crate::look::{Clock, shown_user};

/// Fewer missing entries may lie side by side by chance.
const STRETCH: usize = 10;

/// How a node differs from another.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum DifferenceKind {
    /// The node has an older version of a row than others, or none.
    Lacks,
    /// The node has the same version of a row, with another value.
    OtherValue,
    /// Others have a row that it lacks, though none of them has applied more.
    Alone,
}

/// The row that one replica has under a key.
#[derive(Clone, Copy)]
pub(super) struct ReplicaRow<'a> {
    pub(super) node: &'a str,
    pub(super) path: &'a Path,
    pub(super) applied: u64,
    /// The index of its newest snapshot; 0 without one.
    pub(super) snapshot: u64,
    /// The stamp of its row; `None` for no row.
    pub(super) has: Option<u64>,
}

struct NodeDifferences {
    path: PathBuf,
    applied: u64,
    snapshot: u64,
    others: BTreeSet<String>,
    /// By user key: its own stamp, and that of the other node.
    rows: BTreeMap<Vec<u8>, (Option<u64>, Option<u64>)>,
    /// The first of them, in words.
    first: String,
}

#[derive(Default)]
pub(super) struct Differences {
    found: BTreeMap<(String, DifferenceKind), NodeDifferences>,
    /// By node, the stamps of rows that it shares with another one.
    shared: BTreeMap<String, BTreeSet<u64>>,
}

impl Differences {
    /// Adds a key with a row on `node` that differs from that on `other`.
    pub(super) fn add(
        &mut self,
        how: DifferenceKind,
        key: &[u8],
        node: ReplicaRow<'_>,
        other: ReplicaRow<'_>,
    ) {
        let group = self.found.entry((node.node.to_owned(), how));
        let group = group.or_insert_with(|| NodeDifferences {
            path: node.path.to_owned(),
            applied: node.applied,
            snapshot: node.snapshot,
            others: BTreeSet::new(),
            rows: BTreeMap::new(),
            first: first(how, key, node, other),
        });
        group.others.insert(other.node.to_owned());
        group.rows.insert(key.to_vec(), (node.has, other.has));
    }

    /// Notes a row that two nodes have alike.
    pub(super) fn add_shared(&mut self, nodes: [&str; 2], stamp: u64) {
        for node in nodes {
            match self.shared.get_mut(node) {
                Some(stamps) => _ = stamps.insert(stamp),
                None => _ = self.shared.insert(node.to_owned(), [stamp].into()),
            }
        }
    }

    /// What a node lacks of the log, by the rows that it has in the same stretch.
    fn mechanism(
        &self,
        node: &str,
        snapshot: u64,
        missing: &BTreeSet<u64>,
    ) -> Option<&'static str> {
        let (first, last) = (*missing.first()?, *missing.last()?);
        let has_none = self.shared.get(node)?.range(first..=last).next().is_none();
        let is_stretch = has_none && missing.len() >= STRETCH;
        Some(match is_stretch {
            true => "a stretch of the log is missing",
            false if last <= snapshot => "rows from before a snapshot are missing",
            false => "single entries are missing",
        })
    }

    /// Adds one finding for each node and kind of difference.
    pub(super) fn report(&self, stamps: Stamps, clock: &Clock, findings: &mut Findings) {
        for ((node, how), group) in &self.found {
            let stamps_of = group.rows.values();
            let written: BTreeSet<u64> = stamps_of
                .filter_map(|(has, other)| other.or(*has))
                .collect();
            let mechanism = match how {
                DifferenceKind::OtherValue => None,
                DifferenceKind::Lacks | DifferenceKind::Alone => {
                    self.mechanism(node, group.snapshot, &written)
                }
            };
            let written = match stamps {
                Stamps::Indexes => Written::At(written),
                Stamps::Clock => Written::of(&written, clock),
            };
            let others = Vec::from_iter(group.others.iter().map(String::as_str)).join(" and ");
            let (rows, applied) = (group.rows.len(), group.applied);
            let counted = match rows {
                1 => "1 row".to_owned(),
                _ => format!("{rows} rows"),
            };
            let summary = match how {
                DifferenceKind::Lacks => format!(
                    "{node}, at applied index {applied}, lacks what was committed {}: {counted} of {others}",
                    written.in_words()
                ),
                DifferenceKind::OtherValue => format!(
                    "{node} has other values than {others} in {counted} committed {}",
                    written.in_words()
                ),
                DifferenceKind::Alone => format!(
                    "{node} has {counted} less than {others} at the same applied index {applied}, \
                     committed {}: it lost them, or the others never deleted them",
                    written.in_words()
                ),
            };
            let is_gone =
                |(has, other): &(Option<u64>, Option<u64>)| has.is_none() != other.is_none();
            let anomaly = match group.rows.values().any(is_gone) {
                true => Anomaly::RowMissing,
                false => Anomaly::RowDiffers,
            };
            let location = Location::new(node, Place::Tables, &group.path);
            let location = match written.first() {
                Some(index) => location.index(index),
                None => location,
            };
            let text = format!("{summary}; {}", group.first);
            let places = Some(rows as u64);
            let found = Finding {
                places,
                mechanism: mechanism.map(str::to_owned),
                ..finding(anomaly, location, text)
            };
            findings.push(ID, anomaly, found);
        }
    }
}

fn first(how: DifferenceKind, key: &[u8], node: ReplicaRow<'_>, other: ReplicaRow<'_>) -> String {
    let has = |side: ReplicaRow<'_>| match side.has {
        Some(stamp) => format!("{} has that of {stamp}", side.node),
        None => format!("{} has none", side.node),
    };
    let same = match how {
        DifferenceKind::OtherValue => ", with another value",
        DifferenceKind::Lacks | DifferenceKind::Alone => "",
    };
    format!(
        "of {} {}, and {}{same}",
        shown_user(key),
        has(node),
        has(other)
    )
}

/// When rows were committed.
enum Written {
    /// At these indexes of the log.
    At(BTreeSet<u64>),
    /// Between two times of the cluster's clock; no log has their entries.
    Between(u64, u64),
}

impl Written {
    fn of(times: &BTreeSet<u64>, clock: &Clock) -> Written {
        let indexes: BTreeSet<u64> = times.iter().filter_map(|time| clock.index(*time)).collect();
        let ends = (times.first(), times.last());
        match ends {
            (Some(first), Some(last)) if indexes.is_empty() => Written::Between(*first, *last),
            _ => Written::At(indexes),
        }
    }

    fn first(&self) -> Option<u64> {
        match self {
            Written::At(indexes) => indexes.first().copied(),
            Written::Between(..) => None,
        }
    }

    fn in_words(&self) -> String {
        match self {
            Written::At(indexes) => match (indexes.first(), indexes.last()) {
                (Some(first), Some(last)) if first != last => {
                    format!("from log index {first} to {last}")
                }
                (Some(only), _) => format!("at log index {only}"),
                _ => "at no known index".to_owned(),
            },
            Written::Between(first, last) if first == last => {
                format!("at {} by the cluster's clock", time_of_day(*first))
            }
            Written::Between(first, last) => {
                let (first, last) = (time_of_day(*first), time_of_day(*last));
                format!("from {first} to {last} by the cluster's clock")
            }
        }
    }
}

/// A time of the cluster's clock: milliseconds since 1970, and a 16-bit counter below them.
fn time_of_day(stamp: u64) -> String {
    let ms = stamp >> 16;
    let (seconds, ms) = (ms / 1000 % 86_400, ms % 1000);
    let (hours, minutes, seconds) = (seconds / 3600, seconds / 60 % 60, seconds % 60);
    format!("{hours:02}:{minutes:02}:{seconds:02}.{ms:03} UTC")
}
