//! Decides which failures are new, of the nodes that are restarted for the final reads.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use keyquake_operator::ExitReason;

/// What is known about a node when it is restarted for the final reads.
#[derive(Clone)]
pub struct FinalRestart {
    /// Why the node is down. That failure has been reported, or a fault or step accounts for it.
    pub earlier: Option<ExitReason>,
    /// Whether the rollout rules allow the start to fail.
    pub may_fail: bool,
}

#[derive(Default)]
pub struct FinalRestarts(Mutex<BTreeMap<u16, FinalRestart>>);

impl FinalRestarts {
    fn all(&self) -> MutexGuard<'_, BTreeMap<u16, FinalRestart>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn add(&self, node: u16, restart: FinalRestart) {
        self.all().insert(node, restart);
    }

    pub fn of(&self, node: u16) -> Option<FinalRestart> {
        self.all().get(&node).cloned()
    }
}

impl FinalRestart {
    /// Returns whether a failure of the restarted node is allowed, or only repeats the earlier one.
    pub fn explains(&self, reason: Option<&ExitReason>) -> bool {
        let is_same = match (self.earlier.as_ref(), reason) {
            (Some(old), Some(new)) if old.halted && new.halted => old.index == new.index,
            (Some(old), Some(new)) => words(&old.line).eq(words(&new.line)),
            (old, new) => old.is_none() && new.is_none(),
        };
        self.may_fail || is_same
    }
}

/// Returns the words of a log line without its times, IDs and addresses.
fn words(line: &str) -> impl Iterator<Item = &str> {
    let all = line.split(|ch: char| !ch.is_alphanumeric());
    all.filter(|word| !word.is_empty() && word.chars().all(char::is_alphabetic))
}
