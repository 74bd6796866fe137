//! Tracks forwarded commands for the seeded bug `late-answer-taken`.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use tokio::sync::oneshot;

use crate::bugs::{self, Bug};

/// The commands that are waiting for a response from the leader, keyed by request number. Each pending command has a
/// different number.
pub struct PendingResponses<T>(Mutex<Waiting<T>>);

struct Waiting<T> {
    /// The Raft term of the leader that the commands were sent to.
    term: u64,
    commands: BTreeMap<u64, oneshot::Sender<T>>,
}

impl<T> Default for PendingResponses<T> {
    fn default() -> Self {
        PendingResponses(Mutex::new(Waiting {
            term: 0,
            commands: BTreeMap::new(),
        }))
    }
}

impl<T> PendingResponses<T> {
    fn lock(&self) -> MutexGuard<'_, Waiting<T>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Registers a command for the leader of `term`, and returns its request number and a receiver for the response.
    pub fn expect(&self, term: u64) -> (u64, oneshot::Receiver<T>) {
        let mut waiting = self.lock();
        if waiting.term != term {
            // No more responses are expected from the previous leader.
            waiting.commands.clear();
            waiting.term = term;
        }
        let free = (0..).find(|number| !waiting.commands.contains_key(number));
        let number = free.unwrap_or_default();
        let (sender, waiter) = oneshot::channel();
        waiting.commands.insert(number, sender);
        (number, waiter)
    }

    /// Delivers the response to request `number`, which was sent in `term`.
    pub fn take(&self, number: u64, term: u64, response: T) {
        let mut waiting = self.lock();
        let Some(waiter) = waiting.commands.remove(&number) else {
            return;
        };
        if waiting.term != term {
            bugs::took_effect(Bug::LateAnswerTaken);
        }
        let _ = waiter.send(response);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn late_response_goes_to_command_with_reused_number() {
        let pending = PendingResponses::default();
        let (first, mut old) = pending.expect(2);
        let (second, mut new) = pending.expect(3);
        assert_eq!((first, second), (0, 0));
        assert!(old.try_recv().is_err());
        pending.take(first, 2, 7);
        assert!(matches!(new.try_recv(), Ok(7)));
        // The correct response is dropped, because the command has already received the wrong one.
        pending.take(second, 3, 8);
    }
}
