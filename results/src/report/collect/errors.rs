//! Groups and counts error messages.

use std::collections::BTreeMap;

use elle_rs::history::Kind;

use super::super::describe::shortened;
use super::Workload;
use super::operations::Entry;

/// The maximum number of distinct messages. This bounds the report's size if a store puts a unique number in each
/// message.
const MAX_TEXTS: usize = 100;

/// The length, in characters, to which messages are truncated.
const MAX_TEXT: usize = 300;

#[derive(Debug, Default)]
pub struct Errors {
    groups: BTreeMap<(Workload, bool, String), Occurrences>,
    /// The number of errors that were not grouped because [`MAX_TEXTS`] distinct messages had already been seen.
    pub beyond: u64,
}

#[derive(Debug)]
struct Occurrences {
    count: u64,
    first_ns: u64,
    last_ns: u64,
}

/// Errors with the same message and outcome.
#[derive(Debug)]
pub struct ErrorGroup<'a> {
    pub workload: Workload,
    /// `fail` or `info`.
    pub outcome: &'static str,
    pub text: &'a str,
    pub count: u64,
    pub first_ns: u64,
    pub last_ns: u64,
}

impl Errors {
    pub(super) fn add(&mut self, workload: Workload, op: &Entry<'_>) {
        let text = shortened(op.error.unwrap_or("(no message)"), MAX_TEXT);
        let key = (workload, op.kind == Kind::Info, text);
        if self.groups.len() >= MAX_TEXTS && !self.groups.contains_key(&key) {
            self.beyond += 1;
            return;
        }
        let seen = self.groups.entry(key).or_insert(Occurrences {
            count: 0,
            first_ns: op.time_ns,
            last_ns: op.time_ns,
        });
        seen.count += 1;
        seen.last_ns = op.time_ns;
    }

    /// Returns the groups, most frequent first.
    pub fn groups(&self) -> Vec<ErrorGroup<'_>> {
        let mut groups: Vec<_> = self
            .groups
            .iter()
            .map(|((workload, is_info, text), seen)| ErrorGroup {
                workload: *workload,
                outcome: if *is_info { "info" } else { "fail" },
                text,
                count: seen.count,
                first_ns: seen.first_ns,
                last_ns: seen.last_ns,
            })
            .collect();
        // The sort is stable, so ties keep the map's order and the page is deterministic.
        groups.sort_by_key(|group| std::cmp::Reverse(group.count));
        groups
    }
}
