//! Explains the dependency edges between register transactions.

use super::edges::RegisterEdges;
use super::versions::{INITIAL, Touch, UNKNOWN};
use super::zones::{self, Zones};
use crate::graph::{Hop, Kinds};
use crate::txn::store::Store;
use crate::txn::{Evidence, Explain};

pub(super) struct Explanation<'a> {
    pub edges: &'a RegisterEdges<'a>,
}

impl Explain for Explanation<'_> {
    fn store(&self) -> &Store {
        self.edges.store
    }

    fn evidence(&self, hop: &Hop) -> Option<Evidence> {
        let justify = match hop.kind.plain() {
            Kinds::WW => Self::written_after,
            Kinds::WR => Self::read_from,
            Kinds::RW => Self::missed,
            _ => return None,
        };
        let steps = self.edges.store.steps_of(hop.from).iter();
        steps
            .into_iter()
            .find_map(|step| justify(self, step.key(), hop))
    }
}

impl Explanation<'_> {
    fn value(&self, touch: &Touch) -> i64 {
        self.edges.store.numbers.value(touch.value)
    }

    fn read_from(&self, key: u32, hop: &Hop) -> Option<Evidence> {
        let versions = self.edges.versions;
        let read = versions.find(key, hop.to, |touch| {
            !touch.is_write
                && touch.version < UNKNOWN
                && versions.touch(touch.version).transaction == hop.from
        })?;
        let value = self.value(&read);
        Some(Evidence {
            key,
            value: Some(value),
            next: None,
            rule: "read",
            why: format!(
                "{{b}} read {value}, which {{a}} wrote to key {}",
                self.edges.store.key_text(key)
            ),
        })
    }

    fn written_after(&self, key: u32, hop: &Hop) -> Option<Evidence> {
        let versions = self.edges.versions;
        // An edge may also come from a write that its own transaction later overwrote, for example if another
        // transaction read that intermediate value. So consider all writes of both transactions, not just their last
        // ones.
        let row = versions.touches.row(key);
        let of = |id: u32| {
            let writes = move |touch: &&Touch| touch.is_write && touch.transaction == id;
            row.iter().filter(writes)
        };
        let mut pairs = of(hop.to)
            .rev()
            .flat_map(|later| of(hop.from).map(move |write| (write, later)));
        pairs.find_map(|(write, later)| {
            let (rule, because) = self.before(key, write.version, later.version)?;
            let (value, next) = (self.value(write), self.value(later));
            let name = self.edges.store.key_text(key);
            Some(Evidence {
                key,
                value: Some(value),
                next: Some(next),
                rule,
                why: format!(
                    "{{a}} wrote {value} to key {name}, and {{b}} later wrote {next} ({because})"
                ),
            })
        })
    }

    fn missed(&self, key: u32, hop: &Hop) -> Option<Evidence> {
        let versions = self.edges.versions;
        let reads = || {
            let touches = versions.touches_of(key, hop.from);
            touches.filter(|touch| !touch.is_write)
        };
        let row = versions.touches.row(key).iter();
        let mut later = row
            .rev()
            .filter(|touch| touch.is_write && touch.transaction == hop.to);
        let (read, next, (rule, because)) = later.find_map(|later| {
            reads().find_map(|read| {
                let reason = self.before(key, read.version, later.version)?;
                Some((read, self.value(later), reason))
            })
        })?;
        let store = self.edges.store;
        Some(Evidence {
            key,
            value: (read.version != INITIAL).then(|| self.value(read)),
            next: Some(next),
            rule,
            why: format!(
                "{{a}} read key {} as {} before {{b}} wrote {next} to it ({because})",
                store.key_text(key),
                store.value_text(read.value)
            ),
        })
    }

    /// Returns the name and a description of the inference rule that orders `version` before `later`, if there is one.
    fn before(&self, key: u32, version: u32, later: u32) -> Option<(&'static str, &'static str)> {
        if version == INITIAL {
            return Some(("initial", "the initial state precedes every write"));
        }
        let (edges, versions) = (self.edges, self.edges.versions);
        if version >= UNKNOWN || version == later {
            return None;
        }
        let mut updates = versions.updates(key);
        if edges.deduce.writes_follow_reads && updates.any(|pair| pair == (version, later)) {
            return Some((
                "writes-follow-reads",
                "the writer of the second value had read the first",
            ));
        }
        if edges.visible.binary_search(&(key, version, later)).is_ok() {
            let because = "a transaction that read or wrote the second value had read something from the transaction \
                that wrote the first value";
            return Some(("atomic-visibility", because));
        }
        let value = |version: u32| self.value(&versions.touch(version));
        if edges.deduce.growing && value(version) < value(later) {
            return Some(("growing", "values only increase"));
        }
        let start = versions.touches.range(key).start;
        let timed = match edges.deduce.order {
            Kinds::REALTIME => {
                let mut zones = Zones::default();
                zones.fill(edges.store, versions, versions.touches.row(key), start);
                zones.before(start, version, later)
            }
            Kinds::PROCESS => {
                let pairs = zones::of_processes(edges.store, versions, key);
                pairs.binary_search(&(version, later)).is_ok()
            }
            _ => false,
        };
        if !timed {
            return None;
        }
        if edges.deduce.order == Kinds::PROCESS {
            return Some((
                "process",
                "one process accessed the two values in this order",
            ));
        }
        let because = "the first value already existed when a transaction that accessed the second value started";
        Some(("realtime", because))
    }
}
