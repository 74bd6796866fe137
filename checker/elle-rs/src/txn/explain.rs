//! Explains cycles as text and as proofs, giving the operations that cause each edge.

use super::report::{Because, Proof};
use super::store::{Id, Store};
use crate::Finding;
use crate::graph::{Cycle, Hop, Kinds};
use crate::history::words::{counted, elements};

/// The length of the longest cycle that is described completely.
const COMPLETE_MAX: usize = 8;
/// The maximum number of edges to describe in a longer cycle.
const DECISIVE_MAX: usize = 3;

/// The key and values that order two transactions.
pub(crate) struct Evidence {
    pub key: u32,
    pub value: Option<i64>,
    pub next: Option<i64>,
    /// The name of the rule, as in certificates.
    pub rule: &'static str,
    /// The explanation, with `{a}` and `{b}` for the names of the transactions.
    pub why: String,
}

/// Explains the edges of a graph.
pub(crate) trait Explain {
    fn store(&self) -> &Store;

    /// Returns the evidence for an edge, or `None` for process and real-time edges.
    fn evidence(&self, hop: &Hop) -> Option<Evidence>;

    /// Builds the finding for a cycle, with the reason for each edge.
    fn cycle(&self, cycle: &Cycle) -> Finding {
        let store = self.store();
        let hops = &cycle.hops;
        let count = hops.len();
        let name = |at: usize| format!("T{}", at % count + 1);
        let mut keys: Vec<u32> = hops
            .iter()
            .filter_map(|hop| Some(self.evidence(hop)?.key))
            .collect();
        keys.sort_by_key(|&key| store.keys[key as usize]);
        keys.dedup();
        let shown = self.shown_edges(hops);
        let (mut descriptions, mut starts) = (Vec::new(), Vec::new());
        let edges = Vec::from_iter(0..count);
        for run in edges.chunk_by(|a, b| !shown.contains(a) && !shown.contains(b)) {
            let at = run[0];
            let (a, b) = (name(at), name(at + run.len()));
            descriptions.push(match run.len() - 1 {
                0 => format!(
                    "{a} comes before {b} because {}",
                    self.why(&hops[at], &a, &b)
                ),
                more => format!(
                    "{a} comes before {b} through {}",
                    counted(more, "more transaction")
                ),
            });
            starts.push(at);
        }
        descriptions.push("so T1 would have to come before itself".to_owned());
        let shown_keys = Vec::from_iter(
            shown
                .iter()
                .filter_map(|&at| Some(self.evidence(&hops[at])?.key)),
        );
        for at in starts {
            let hop = &hops[at];
            let (what, when) = (
                store.describe_on(hop.from, &shown_keys),
                store.describe_time(hop.from),
            );
            descriptions.push(format!("{} = {what} ({when})", name(at)));
        }
        // The finding has a key only if all edges involve the same key.
        let (key, subject) = match keys[..] {
            [] => (None, String::new()),
            [key] => (Some(key), format!("key {}: ", store.key_text(key))),
            _ => {
                let names = Vec::from_iter(keys.iter().map(|&key| store.key_text(key)));
                (None, format!("keys {}: ", elements(&names)))
            }
        };
        let ids: Vec<Id> = hops.iter().map(|hop| hop.from).collect();
        store.finding(&cycle.name(), key, &ids, subject + &descriptions.join("; "))
    }

    /// Returns the indexes of the edges to describe. Most edges of a long cycle follow the order of the invocations.
    /// The decisive ones lead furthest back in time, and every cycle has at least one.
    fn shown_edges(&self, hops: &[Hop]) -> Vec<usize> {
        let mut edges = Vec::from_iter(0..hops.len());
        if hops.len() > COMPLETE_MAX {
            let store = self.store();
            edges.sort_by_key(|&at| i64::from(hops[at].to) - i64::from(hops[at].from));
            let furthest = edges[0];
            edges.retain(|&at| {
                at == furthest
                    || store.ended[hops[at].to as usize] < store.begun[hops[at].from as usize]
            });
            edges.truncate(DECISIVE_MAX);
        }
        edges
    }

    fn why(&self, hop: &Hop, a: &str, b: &str) -> String {
        if let Some(evidence) = self.evidence(hop) {
            return evidence.why.replace("{a}", a).replace("{b}", b);
        }
        let store = self.store();
        match hop.kind {
            Kinds::PROCESS => {
                let process = store.process_name(hop.from);
                format!("process {process} ran {a} first")
            }
            _ => format!(
                "{a} completed at {}, before {b} started at {}",
                store.completion_time(hop.from),
                store.start_time(hop.to)
            ),
        }
    }

    fn proof(&self, cycle: &Cycle) -> Proof {
        let store = self.store();
        let index = |id: Id| u64::from(store.invoke[id as usize]);
        let because = |hop: &Hop| {
            let evidence = self.evidence(hop);
            let evidence = evidence.as_ref();
            Because {
                before: index(hop.from),
                after: index(hop.to),
                kind: match hop.kind.plain() {
                    Kinds::WW => "ww",
                    Kinds::WR => "wr",
                    Kinds::RW => "rw",
                    Kinds::PROCESS => "process",
                    _ => "realtime",
                },
                key: evidence.map(|evidence| store.keys[evidence.key as usize]),
                value: evidence.and_then(|evidence| evidence.value),
                next: evidence.and_then(|evidence| evidence.next),
                rule: evidence.map(|evidence| evidence.rule),
            }
        };
        Proof::Cycle(cycle.name(), cycle.hops.iter().map(because).collect())
    }
}
