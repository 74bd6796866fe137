//! Pending requests. A proposal waits until its entry is applied, and a read waits until its read index is applied. All
//! of them fail when leadership is lost.

use std::collections::HashMap;

use super::RequestRejection;
use super::handle::{Applied, KeysApplied, Responder};
use crate::wire::Reply;

/// A caller that gets a response once its entry is applied.
pub enum Waiter {
    /// A command. The response is the result of applying it.
    Command(Responder<Applied>),
    /// A membership change. The response is its log index.
    Change(Responder<u64>),
    /// An encryption entry. The response is its log index.
    Keys(Responder<KeysApplied>),
}

/// This process's proposals that have not been applied yet.
pub struct Proposals {
    next_id: u64,
    waiting: HashMap<u64, (u64, Waiter)>,
}

impl Default for Proposals {
    /// Starts the IDs at a random offset, so that an entry from a previous process does not match a waiter when it is
    /// replayed after a restart.
    fn default() -> Self {
        Self {
            next_id: u64::from(rand::random::<u32>()) << 32,
            waiting: HashMap::new(),
        }
    }
}

impl Proposals {
    /// Returns a proposal ID that this process has not used before.
    pub fn next_id(&mut self) -> u64 {
        self.next_id = self.next_id.wrapping_add(1);
        self.next_id
    }

    /// Registers the waiter for a proposal. The proposal will be committed at `index` unless leadership is lost.
    pub fn wait(&mut self, id: u64, index: u64, waiter: Waiter) {
        self.waiting.insert(id, (index, waiter));
    }

    fn take(&mut self, id: u64, index: u64) -> Option<Waiter> {
        if self.waiting.get(&id)?.0 != index {
            return None;
        }
        self.waiting.remove(&id).map(|(_, waiter)| waiter)
    }

    /// Responds to a command's waiter, if it is on this node. A waiter that has been dropped is ignored.
    pub fn applied(&mut self, id: u64, index: u64, reply: Reply) {
        if let Some(Waiter::Command(responder)) = self.take(id, index) {
            let _ = responder.send(Ok((reply, index)));
        }
    }

    /// Responds to a membership change's waiter, if it is on this node.
    pub fn changed(&mut self, id: u64, index: u64) {
        if let Some(Waiter::Change(responder)) = self.take(id, index) {
            let _ = responder.send(Ok(index));
        }
    }

    /// Responds to an encryption entry's waiter, if it is on this node.
    pub fn keys_applied(&mut self, id: u64, index: u64) {
        if let Some(Waiter::Keys(responder)) = self.take(id, index) {
            let already = false;
            let _ = responder.send(Ok(KeysApplied { index, already }));
        }
    }

    /// Fails all pending proposals.
    pub fn fail_all(&mut self, refusal: &RequestRejection) {
        for (_, (_, waiter)) in self.waiting.drain() {
            match waiter {
                Waiter::Command(responder) => drop(responder.send(Err(refusal.clone()))),
                Waiter::Change(responder) => drop(responder.send(Err(refusal.clone()))),
                Waiter::Keys(responder) => drop(responder.send(Err(refusal.clone()))),
            }
        }
    }
}

/// Pending reads. Only one read index request is in flight at a time, and all reads that arrive in the meantime share
/// the next one.
#[derive(Default)]
pub struct Reads {
    next_context: u64,
    arrived: Vec<Responder<()>>,
    in_flight: Option<(u64, Vec<Responder<()>>)>,
    confirmed: Vec<(u64, Vec<Responder<()>>)>,
}

impl Reads {
    /// Queues a read.
    pub fn push(&mut self, responder: Responder<()>) {
        self.arrived.push(responder);
    }

    /// Returns the context for the next read index request, if one should be sent now.
    pub fn next(&mut self) -> Option<Vec<u8>> {
        if self.in_flight.is_some() || self.arrived.is_empty() {
            return None;
        }
        self.next_context += 1;
        self.in_flight = Some((self.next_context, std::mem::take(&mut self.arrived)));
        Some(self.next_context.to_be_bytes().to_vec())
    }

    /// Records that a majority confirmed leadership for the request `context`. The reads that share this request can
    /// proceed once `index` is applied.
    pub fn confirm(&mut self, context: &[u8], index: u64) {
        let in_flight = self
            .in_flight
            .take_if(|(in_flight, _)| in_flight.to_be_bytes() == context);
        if let Some((_, responders)) = in_flight {
            self.confirmed.push((index, responders));
        }
    }

    /// Completes all reads whose read index has been applied.
    pub fn release(&mut self, applied: u64) {
        let ready = self
            .confirmed
            .extract_if(.., |(index, _)| *index <= applied);
        for responder in ready.flat_map(|(_, responders)| responders) {
            let _ = responder.send(Ok(()));
        }
    }

    /// Fails all pending reads.
    pub fn fail_all(&mut self, refusal: &RequestRejection) {
        let in_flight = self
            .in_flight
            .take()
            .into_iter()
            .flat_map(|(_, responders)| responders);
        let confirmed = self
            .confirmed
            .drain(..)
            .flat_map(|(_, responders)| responders);
        for responder in self.arrived.drain(..).chain(in_flight).chain(confirmed) {
            let _ = responder.send(Err(refusal.clone()));
        }
    }
}
