//! ERR: every response is valid for its request.
//!
//! A response of the wrong type or length usually belongs to another request, or to another client. A misdirected
//! response that happens to have the right type can't be detected.

use std::collections::BTreeMap;

use elle_rs::history::{Key, words};
use keyquake_invariants::{Anomaly, Invariant};
use keyquake_record::{InvariantVerdict, Location, MALFORMED_RESPONSE_CLASS, Violation, counted};

use crate::run::{violated, workload_of};

/// Counts the malformed responses of one history, and keeps the first of each node and workload.
#[derive(Default)]
pub(crate) struct MalformedResponses {
    first: BTreeMap<(Option<u16>, Option<u64>), Violation>,
    count: usize,
}

impl MalformedResponses {
    /// Counts an operation's error if it reports a malformed response. Takes the operation's completion time and the
    /// index of its invocation.
    pub fn add(
        &mut self,
        error: &str,
        invocation: u64,
        node: Option<u16>,
        key: Option<Key>,
        time_ns: u64,
    ) {
        let Some((MALFORMED_RESPONSE_CLASS, detail)) = error.split_once(": ") else {
            return;
        };
        self.count += 1;
        self.first
            .entry((node, key.map(workload_of)))
            .or_insert_with(|| {
                let subject =
                    node.map_or("a node".to_owned(), |node| words::node(node).to_string());
                Violation {
                    anomaly: Anomaly::MalformedResponse.into(),
                    ops: vec![invocation],
                    explanation: format!(
                        "{subject} sent a response that does not match its request: {detail}"
                    ),
                    time_ns: Some(time_ns),
                    location: node.map(Location::of_node).unwrap_or_default(),
                    ..Violation::default()
                }
            });
    }

    /// Returns a violation if any response was malformed. `history` is `None` for `history.kqh`.
    pub fn verdict(&self, history: Option<&str>) -> Option<InvariantVerdict> {
        if self.first.is_empty() {
            return None;
        }
        let mut findings = Vec::from_iter(self.first.values().map(|first| Violation {
            history: history.map(str::to_owned),
            ..first.clone()
        }));
        findings.sort_by_key(|violation| violation.time_ns);
        let reason = format!(
            "{} did not match the request",
            counted(self.count, "response")
        );
        Some(violated(Invariant::Err, reason, findings).exercised_by(self.count as u64))
    }
}
