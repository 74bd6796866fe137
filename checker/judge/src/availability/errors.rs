//! Collects the errors that clients received during an outage.

use std::collections::{BTreeMap, BTreeSet};

use keyquake_record::REJECTION_CLASSES;

/// The classes of errors that a client reports when the store does not respond.
const NO_RESPONSE: [&str; 4] = ["connect", "connection", "timeout", "truncated"];
/// The number of distinct messages after which further ones are grouped by their class.
const MESSAGES_MAX: usize = 32;

/// Errors by their message, ignoring numbers such as keys and ports.
#[derive(Clone, Debug, Default)]
pub(super) struct ErrorTally(BTreeMap<String, TalliedError>);

#[derive(Clone, Debug, Default)]
pub(super) struct TalliedError {
    /// The message of the first occurrence.
    pub message: String,
    pub nodes: BTreeSet<u16>,
    count: u64,
}

impl ErrorTally {
    pub fn add(&mut self, node: Option<u16>, message: Option<&str>) {
        if let Some(message) = message {
            let error = self.entry(message);
            error.nodes.extend(node);
            error.count += 1;
        }
    }

    pub fn merge(&mut self, other: &ErrorTally) {
        for other in other.0.values() {
            let error = self.entry(&other.message);
            error.nodes.extend(&other.nodes);
            error.count += other.count;
        }
    }

    fn entry(&mut self, message: &str) -> &mut TalliedError {
        let mut key = message.replace(char::is_numeric, "");
        if self.0.len() >= MESSAGES_MAX && !self.0.contains_key(&key) {
            key = class(message).unwrap_or_default().to_owned();
        }
        self.0.entry(key).or_insert_with(|| TalliedError {
            message: message.to_owned(),
            ..TalliedError::default()
        })
    }

    /// Returns whether most errors are responses that no election, conflict or overload explains.
    pub fn are_rejections(&self) -> bool {
        self.are_mostly(|class| REJECTION_CLASSES.contains(&class))
    }

    /// Returns whether most errors report that the node is not the leader.
    pub fn are_redirects(&self) -> bool {
        self.are_mostly(|class| class == "not-leader")
    }

    /// Returns the class that most errors have, if there is one.
    pub fn majority_class(&self) -> Option<String> {
        majority_class(
            self.0
                .values()
                .map(|error| (class(&error.message), error.count)),
        )
    }

    fn are_mostly(&self, is_counted: impl Fn(&str) -> bool) -> bool {
        let is_rejection = |error: &&TalliedError| class(&error.message).is_some_and(&is_counted);
        let rejected: u64 = self
            .0
            .values()
            .filter(is_rejection)
            .map(|error| error.count)
            .sum();
        2 * rejected > self.0.values().map(|error| error.count).sum()
    }

    /// Returns the most frequent error. If the store did not send it, the store's most frequent error follows.
    pub fn typical(&self) -> Vec<&TalliedError> {
        let is_response = |error: &&TalliedError| {
            class(&error.message).is_some_and(|class| !NO_RESPONSE.contains(&class))
        };
        let first = self.0.values().max_by_key(|error| error.count);
        let response = self
            .0
            .values()
            .filter(is_response)
            .max_by_key(|error| error.count);
        first
            .filter(|error| !is_response(error))
            .into_iter()
            .chain(response)
            .collect()
    }
}

pub(super) fn class(message: &str) -> Option<&str> {
    message.split_once(':').map(|(class, _)| class)
}

/// Returns the class of more than half of the errors. Each item is a class, if known, and a number of errors.
pub fn majority_class<'a>(errors: impl Iterator<Item = (Option<&'a str>, u64)>) -> Option<String> {
    let mut counts: BTreeMap<_, u64> = BTreeMap::new();
    for (class, count) in errors {
        *counts.entry(class).or_default() += count;
    }
    let total: u64 = counts.values().sum();
    let (class, _) = counts.into_iter().find(|(_, count)| 2 * count > total)?;
    class.map(str::to_owned)
}
