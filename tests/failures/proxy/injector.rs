//! Applies a failure to the reads and writes of any protocol.

use std::collections::{HashMap, HashSet};
use std::fs::File;
use std::io::Write;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use super::leader::Leadership;
use crate::setup::{Event, Setup};
use crate::store::{Node, Store};
use crate::table::Failure;

/// One in this many writes is dropped.
const DROP_EVERY: u64 = 20;
/// The number of stale reads that make up a minor finding.
const STALE_READS: u64 = 10;
/// The length of the random word in each value.
const CANARY_BYTES: usize = 32;

#[derive(Clone, Copy, PartialEq)]
pub enum Kind {
    Read,
    /// An unconditional write of a register.
    Put,
    /// Any other write.
    Write,
}

/// A read or write that a client has sent.
pub trait Request {
    type Response: Clone;

    /// Returns the parts of the request that contain its keys and values.
    fn parts(&mut self) -> Vec<&mut [u8]>;
    fn body(response: &Self::Response) -> &[u8];
    fn rejection(&self, message: &str) -> Self::Response;
    async fn forward(self) -> anyhow::Result<Self::Response>;

    /// Returns the response to a put, if the proxy can make one up.
    fn acknowledgment(&self) -> Option<Self::Response> {
        None
    }
}

pub struct Injector<R> {
    setup: &'static Setup,
    node: &'static Node,
    leadership: &'static Leadership,
    writes: AtomicU64,
    /// The reads that have returned a value, and how many of them have since missed it.
    seen: Mutex<HashSet<Vec<u8>>>,
    stale_reads: AtomicU64,
    /// The last response to each read before the node froze.
    frozen: Mutex<HashMap<Vec<u8>, R>>,
}

impl<R: Clone> Injector<R> {
    pub fn new(
        setup: &'static Setup,
        node: &'static Node,
        leadership: &'static Leadership,
    ) -> Arc<Self> {
        Arc::new(Injector {
            setup,
            node,
            leadership,
            writes: AtomicU64::new(1),
            seen: Mutex::default(),
            stale_reads: AtomicU64::new(1),
            frozen: Mutex::default(),
        })
    }

    pub async fn handle(
        &self,
        kind: Kind,
        mut request: impl Request<Response = R>,
    ) -> anyhow::Result<R> {
        let is_write = kind != Kind::Read;
        if is_write {
            self.setup.record(Event::FirstWrite);
        }
        if !is_write && self.setup.awaits_minor_finding() {
            return self.read_stale(request).await;
        }
        let trigger = || self.setup.record(Event::Triggered);
        let is_active = self.setup.has(Event::Onset);
        match self.setup.failure {
            Some(Failure::FrozenNode) if !is_active && !is_write => {
                let read = request.parts().concat();
                let response = request.forward().await?;
                self.frozen.lock().unwrap().insert(read, response.clone());
                return Ok(response);
            }
            _ if !is_active => {}
            Some(Failure::FrozenNode) if !is_write && self.is_frozen() => {
                trigger();
                if let Some(old) = self.frozen.lock().unwrap().get(&request.parts().concat()) {
                    return Ok(old.clone());
                }
                // The frozen data has no other keys.
                rename_keys(&mut request);
            }
            Some(Failure::RejectsWritesEarly | Failure::RejectsWritesLate) if is_write => {
                trigger();
                return Ok(request.rejection("writes are disabled"));
            }
            Some(Failure::HangsWritesEarly | Failure::HangsWritesLate) if is_write => {
                trigger();
                return std::future::pending().await;
            }
            Some(Failure::NeverFailsOver) if self.leadership.is_leader_lost() => {
                trigger();
                return Ok(request.rejection("the leader is unreachable"));
            }
            Some(Failure::DropsWrites) if is_write && self.is_next_write_dropped() => {
                trigger();
                if let Some(response) = request.acknowledgment().filter(|_| kind == Kind::Put) {
                    return Ok(response);
                }
                // Writing another key yields an acknowledgment with a valid revision.
                rename_keys(&mut request);
            }
            Some(Failure::StoresPlaintext)
                if kind == Kind::Put && self.setup.store != Store::Nats =>
            {
                self.log(request.parts().concat());
            }
            _ => {}
        }
        request.forward().await
    }

    /// Returns whether to discard the next response of a watch.
    pub fn stops_watch(&self) -> bool {
        let stops =
            self.setup.failure == Some(Failure::StopsWatches) && self.setup.has(Event::Onset);
        if stops {
            self.setup.record(Event::Triggered);
        }
        stops
    }

    /// Lets a read miss its value if the same read has returned one before. That is stale however slow the host is.
    async fn read_stale<T: Request<Response = R>>(&self, mut request: T) -> anyhow::Result<R> {
        let read = request.parts().concat();
        if self.seen.lock().unwrap().contains(&read) {
            rename_keys(&mut request);
            if self.stale_reads.fetch_add(1, Ordering::Relaxed) == STALE_READS {
                self.setup.record(Event::MinorFinding);
            }
        }
        let response = request.forward().await?;
        let mut words = T::body(&response).split(|byte| !byte.is_ascii_alphanumeric());
        if words.any(|word| word.len() >= CANARY_BYTES) {
            self.seen.lock().unwrap().insert(read);
        }
        Ok(response)
    }

    fn is_frozen(&self) -> bool {
        if self.setup.store == Store::Redis {
            return self.node.id == "n1";
        }
        self.leadership.is_follower() && self.setup.claim(&self.node.id)
    }

    fn is_next_write_dropped(&self) -> bool {
        self.writes
            .fetch_add(1, Ordering::Relaxed)
            .is_multiple_of(DROP_EVERY)
    }

    /// Appends a request to a file in the data directory. A disk fault may block or fail the write, which must not
    /// affect the request.
    fn log(&self, request: Vec<u8>) {
        let (setup, path) = (self.setup, self.node.data.join("requests"));
        tokio::task::spawn_blocking(move || {
            let mut file = File::options().create(true).append(true).open(path)?;
            file.write_all(&request)?;
            file.sync_all().map(|()| setup.record(Event::Triggered))
        });
    }
}

/// Redirects a request to keys that no client uses, such as `kz-r-7` for `kq-r-7`. Length fields remain valid.
fn rename_keys(request: &mut impl Request) {
    for part in request.parts() {
        for start in Vec::from_iter(memchr::memmem::find_iter(part, b"kq-")) {
            // The end of a range has a dot.
            if matches!(part.get(start + 4), Some(b'-' | b'.')) {
                part[start + 1] = b'z';
            }
        }
    }
}
