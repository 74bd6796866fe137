//! Aggregates the differences between replicas. A replica that lost a range of the log is missing thousands of rows,
//! which should be reported as one violation.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use keyquake_invariants::Anomaly;
use keyquake_record::{Location, Place, Violation, counted};

use super::CONVERGED as ID;
use crate::disk::Stamps;
use crate::inspect::{Clock, shown_user};
use crate::violation::{Violations, violation};
use crate::wording::list;

/// The minimum number of adjacent missing entries that is reported as a lost range of the log. Fewer entries could be
/// adjacent by chance.
const STRETCH: usize = 10;

/// How a node differs from another.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum DifferenceKind {
    /// The node has an older version of a row than the other nodes, or no version.
    Outdated,
    /// The node has the same version of a row, but with a different value.
    OtherValue,
    /// The node is missing a row that other nodes have at the same applied index.
    Alone,
}

/// One replica's version of a row.
#[derive(Clone, Copy)]
pub(super) struct ReplicaRow<'a> {
    pub(super) node: &'a str,
    pub(super) path: &'a Path,
    pub(super) applied: u64,
    /// The index of the replica's newest snapshot, or 0 if it has none.
    pub(super) snapshot: u64,
    /// The row's stamp (the log index or timestamp of its write), or `None` if the replica does not have the row.
    pub(super) has: Option<u64>,
}

struct NodeDifferences {
    path: PathBuf,
    applied: u64,
    snapshot: u64,
    others: BTreeSet<String>,
    /// Maps each user key to the log index or timestamp of its row on this node and on the other node.
    rows: BTreeMap<Vec<u8>, (Option<u64>, Option<u64>)>,
    /// A description of the first differing row.
    first: String,
}

#[derive(Default)]
pub(super) struct Differences {
    found: BTreeMap<(String, DifferenceKind), NodeDifferences>,
    /// For each node, the log indexes or timestamps of the rows that it has in common with another node.
    shared: BTreeMap<String, BTreeSet<u64>>,
}

impl Differences {
    /// Records that the row for `key` differs between `node` and `other`.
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

    /// Records that a row matches on two nodes.
    pub(super) fn add_shared(&mut self, nodes: [&str; 2], stamp: u64) {
        for node in nodes {
            match self.shared.get_mut(node) {
                Some(stamps) => _ = stamps.insert(stamp),
                None => _ = self.shared.insert(node.to_owned(), [stamp].into()),
            }
        }
    }

    /// Determines whether a node lost a contiguous range of the log or individual entries, by checking whether it has
    /// any rows that were written between the first and the last missing entry.
    ///
    /// The returned strings are part of finding IDs and must not change.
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

    /// Adds one violation for each node and kind of difference.
    pub(super) fn report(&self, stamps: Stamps, clock: &Clock, findings: &mut Violations) {
        for ((node, how), group) in &self.found {
            let stamps_of = group.rows.values();
            let written: BTreeSet<u64> = stamps_of
                .filter_map(|(has, other)| other.or(*has))
                .collect();
            let mechanism = match how {
                DifferenceKind::OtherValue => None,
                DifferenceKind::Outdated | DifferenceKind::Alone => {
                    self.mechanism(node, group.snapshot, &written)
                }
            };
            let written = match stamps {
                Stamps::Indexes => Written::At(written),
                Stamps::Clock => Written::of(&written, clock),
            };
            let others = list(&group.others);
            let (rows, applied) = (group.rows.len(), group.applied);
            let counted = counted(rows, "row");
            let summary = match how {
                DifferenceKind::Outdated => format!(
                    "{node} has applied index {applied} but is missing writes committed {}, so it differs from \
                     {others} in {counted}",
                    written.describe()
                ),
                DifferenceKind::OtherValue => format!(
                    "{node} differs from {others} in the values of {counted} committed {}",
                    written.describe()
                ),
                DifferenceKind::Alone => format!(
                    "{node} is missing {counted} present on {others} at the same applied index {applied}; the data \
                     was committed {}, and was either lost on this node or never deleted on the others",
                    written.describe()
                ),
            };
            let is_one_sided =
                |(has, other): &(Option<u64>, Option<u64>)| has.is_none() != other.is_none();
            let anomaly = if group.rows.values().any(is_one_sided) {
                Anomaly::RowMissing
            } else {
                Anomaly::RowDiffers
            };
            let location = Location::new(node, Place::Tables, &group.path);
            let location = match written.first() {
                Some(index) => location.index(index),
                None => location,
            };
            let text = format!("{summary}; {}", group.first);
            let location_count = Some(rows as u64);
            let found = Violation {
                places: location_count,
                mechanism: mechanism.map(str::to_owned),
                ..violation(anomaly, location, text)
            };
            findings.push(ID, anomaly, found);
        }
    }
}

fn first(how: DifferenceKind, key: &[u8], node: ReplicaRow<'_>, other: ReplicaRow<'_>) -> String {
    let has = |side: ReplicaRow<'_>| match side.has {
        Some(stamp) => format!("{} has version {stamp}", side.node),
        None => format!("{} has no row", side.node),
    };
    let same = match how {
        DifferenceKind::OtherValue => " with a different value",
        DifferenceKind::Outdated | DifferenceKind::Alone => "",
    };
    format!(
        "for example, for key {}, {} and {}{same}",
        shown_user(key),
        has(node),
        has(other)
    )
}

/// When a set of rows was committed.
enum Written {
    /// The log indexes of the writes.
    At(BTreeSet<u64>),
    /// The first and last cluster timestamps. Used if the entries are no longer in any log.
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

    fn describe(&self) -> String {
        match self {
            Written::At(indexes) => match (indexes.first(), indexes.last()) {
                (Some(first), Some(last)) if first != last => {
                    format!("at log indexes {first} to {last}")
                }
                (Some(only), _) => format!("at log index {only}"),
                _ => "at an unknown log index".to_owned(),
            },
            Written::Between(first, last) if first == last => {
                format!("at {} (cluster time)", time_of_day(*first))
            }
            Written::Between(first, last) => {
                let (first, last) = (time_of_day(*first), time_of_day(*last));
                format!("from {first} to {last} (cluster time)")
            }
        }
    }
}

/// Formats a cluster timestamp, which holds Unix milliseconds above a 16-bit counter, as a time of day.
fn time_of_day(stamp: u64) -> String {
    let ms = stamp >> 16;
    let (seconds, ms) = (ms / 1000 % 86_400, ms % 1000);
    let (hours, minutes, seconds) = (seconds / 3600, seconds / 60 % 60, seconds % 60);
    format!("{hours:02}:{minutes:02}:{seconds:02}.{ms:03} UTC")
}
