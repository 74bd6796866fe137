//! The watchers of the `watch` workload. Each node has one, which receives all changes starting from the first
//! revision.

use std::collections::{HashMap, HashSet};
use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use elle_rs::history::{Key, Step};
use etcd_wire::request_op::Request;
use etcd_wire::watch_client::WatchClient;
use etcd_wire::watch_request::RequestUnion;
use etcd_wire::{KeyValue, WatchCreateRequest, WatchRequest, WatchResponse};
use futures_util::{StreamExt, stream};
use keyquake_formats::canary::Canary;
use keyquake_record::COMPACTED_CLASS;
use keyquake_workloads::ClientErrorKind::{Aborted, Unsupported};
use keyquake_workloads::{Completion, ObjectAction, RevisionLog};
use tokio::sync::watch;

use super::connection::{Connection, FailedRequest};
use super::messages::{KeyRange, get_all, put};
use super::watch_stream::{message, record_opening};
use crate::encoding::ValueReader;
use crate::{channel, errors};

/// The retry interval for watching a node that is down.
const PAUSE: Duration = Duration::from_millis(100);

const PREFIX: &str = "kq-w-";

fn name(key: Key) -> String {
    format!("{PREFIX}{key}")
}

/// Returns the range of all watched keys. `.` is the character after `-`.
fn watched() -> KeyRange {
    KeyRange {
        first: PREFIX.into(),
        end: "kq-w.".into(),
    }
}

pub(super) struct Watcher {
    pub address: SocketAddr,
    pub log: OnceLock<RevisionLog>,
    /// The changes that the watcher has received. The watcher is started lazily by the first read.
    known_changes: OnceLock<watch::Receiver<KnownChanges>>,
}

/// All changes that a watcher has received.
#[derive(Default)]
struct KnownChanges {
    /// The revision of the last change.
    revision: i64,
    /// The values of each key, in the order in which they were received.
    values: HashMap<Bytes, Vec<Bytes>>,
    /// Keys with changes that were compacted while the node was not being watched.
    compacted: HashSet<Bytes>,
}

impl Watcher {
    pub fn new(address: SocketAddr) -> Arc<Watcher> {
        let known_changes = OnceLock::new();
        Arc::new(Watcher {
            address,
            log: OnceLock::new(),
            known_changes,
        })
    }

    /// Returns the first revision that the watcher still needs, and starts the watcher if necessary.
    pub fn next_revision(&self) -> i64 {
        self.known_changes().borrow().revision + 1
    }

    fn known_changes(&self) -> watch::Receiver<KnownChanges> {
        let known_changes = self.known_changes.get_or_init(|| {
            let (sender, known_changes) = watch::channel(KnownChanges::default());
            let log = self.log.get().cloned().unwrap_or_default();
            tokio::spawn(watch_on(self.address, log, sender));
            known_changes
        });
        known_changes.clone()
    }
}

/// Writes keys in one transaction, or reads the changes that the watcher has received for them.
pub(super) async fn perform(
    connection: &mut Connection,
    canary: &Canary,
    watcher: &Watcher,
    steps: &[Step],
) -> Result<Completion<ObjectAction>, FailedRequest> {
    let puts = steps.iter().filter_map(|step| match *step {
        Step::Append { key, value } => {
            Some(Request::RequestPut(put(name(key), canary.text(key, value))))
        }
        Step::Read { .. } => None,
    });
    let puts: Vec<_> = puts.collect();
    if !puts.is_empty() {
        if puts.len() < steps.len() {
            let text = "a `watch` operation cannot mix reads and writes; nothing was sent";
            return Ok(Completion::Fail(Unsupported.with(text)));
        }
        connection.transaction(Vec::new(), puts).await?;
        let steps = steps.to_vec();
        return Ok(Completion::Ok(ObjectAction::Watched { steps }));
    }
    // Read the keys directly, and wait until the watcher has received their latest revision.
    let names = steps.iter().map(|step| match step {
        Step::Append { key, .. } | Step::Read { key, .. } => name(*key),
    });
    let mut known_changes = watcher.known_changes();
    let found = connection.get_each(names.clone()).await?;
    let revisions = found.iter().flatten().map(|pair| pair.mod_revision);
    let last = revisions.max().unwrap_or_default();
    let Ok(known_changes) = known_changes
        .wait_for(|known_changes| known_changes.revision >= last)
        .await
    else {
        return Ok(Completion::Fail(
            Aborted("watch").with("the watcher has stopped"),
        ));
    };
    let mut reader = ValueReader::new(canary);
    let mut done = Vec::with_capacity(steps.len());
    for (step, name) in steps.iter().zip(names) {
        let (Step::Append { key, .. } | Step::Read { key, .. }) = step;
        if known_changes.compacted.contains(name.as_bytes()) {
            return Ok(Completion::Fail(
                Aborted(COMPACTED_CLASS)
                    .with("changes were compacted before the watcher received them"),
            ));
        }
        let values = known_changes
            .values
            .get(name.as_bytes())
            .into_iter()
            .flatten();
        let list = values.map(|bytes| reader.value(*key, bytes)).collect();
        done.push(Step::Read {
            key: *key,
            list: Some(list),
        });
    }
    Ok(reader.completion(ObjectAction::Watched { steps: done }))
}

/// Keeps a watch open on a node, reconnecting as needed, until all clients have been dropped.
async fn watch_on(
    address: SocketAddr,
    log: RevisionLog,
    known_changes: watch::Sender<KnownChanges>,
) {
    loop {
        tokio::select! {
            () = known_changes.closed() => return,
            // Ignore errors, because a client that waits for a missing change times out on its own.
            _ = watch_once(address, &log, &known_changes) => {}
        }
        tokio::time::sleep(PAUSE).await;
    }
}

/// Watches over one connection, starting at the first change that the watcher has not seen. The error explains why
/// the watch stopped.
async fn watch_once(
    address: SocketAddr,
    log: &RevisionLog,
    known_changes: &watch::Sender<KnownChanges>,
) -> Result<(), String> {
    let KeyRange { first, end } = watched();
    let mut next = known_changes.borrow().revision + 1;
    let id = record_opening(log, PREFIX, next, true);
    let create = WatchCreateRequest {
        key: first,
        range_end: end,
        start_revision: next,
    };
    let request = WatchRequest {
        request_union: Some(RequestUnion::CreateRequest(create)),
    };
    // Keep the request stream open, because etcd cancels the watch when that stream closes.
    let requests = stream::iter([request]).chain(stream::pending());
    let mut client = WatchClient::new(channel::open(address).await.map_err(|error| error.text)?);
    let broken = |status: tonic::Status| errors::chain(&status);
    let mut responses = client.watch(requests).await.map_err(broken)?.into_inner();
    while let Some(response) = responses.message().await.map_err(broken)? {
        if let Some(message) = message(&response, &mut next) {
            log.watched(id, message);
        }
        if response.compact_revision > 0 {
            return skip_compacted(address, known_changes).await;
        }
        if response.canceled {
            return Err(response.cancel_reason);
        }
        known_changes.send_modify(|known_changes| known_changes.take(response));
    }
    Ok(())
}

impl KnownChanges {
    fn take(&mut self, response: WatchResponse) {
        let changed = response.events.into_iter().filter_map(|event| event.kv);
        for KeyValue {
            key,
            value,
            mod_revision,
            ..
        } in changed
        {
            self.values.entry(key).or_default().push(value);
            self.revision = mod_revision;
        }
    }
}

/// Skips past changes that were compacted. A key has missed changes if its version differs from the number of values
/// received for it.
async fn skip_compacted(
    address: SocketAddr,
    known_changes: &watch::Sender<KnownChanges>,
) -> Result<(), String> {
    let text = |failure: FailedRequest| format!("{failure:?}");
    let mut connection = Connection::open(address, RevisionLog::default())
        .await
        .map_err(|error| error.text)?;
    let found = connection.range(get_all(watched())).await.map_err(text)?;
    known_changes.send_modify(|known_changes| {
        for pair in found.kvs {
            let known = known_changes.values.get(&pair.key).map_or(0, Vec::len);
            if known as i64 != pair.version {
                known_changes.compacted.insert(pair.key);
            }
        }
        known_changes.revision = found.header.unwrap_or_default().revision;
    });
    Ok(())
}
