//! Watchers: each node has one, which is told of all changes from the first on.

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
use keyquake_workloads::ClientErrorKind::{Aborted, Unsupported};
use keyquake_workloads::{Completion, ObjectAction};
use tokio::sync::watch;

use super::connection::{Connection, Unanswered};
use super::messages::{KeyRange, get_all, put};
use crate::encoding::ValueReader;
use crate::{channel, errors};

/// Between two attempts to watch a node that is down.
const PAUSE: Duration = Duration::from_millis(100);

fn name(key: Key) -> String {
    format!("kq-w-{key}")
}

/// All watched keys: `.` comes next after `-`.
fn watched() -> KeyRange {
    KeyRange {
        first: "kq-w-".into(),
        end: "kq-w.".into(),
    }
}

pub(super) struct Watcher {
    pub address: SocketAddr,
    /// What the running watcher was told; it begins with the first question.
    told: OnceLock<watch::Receiver<KnownChanges>>,
}

/// All changes that a watcher was told of.
#[derive(Default)]
struct KnownChanges {
    /// The revision of the last change.
    revision: i64,
    /// The values of each key, in the order in which they came.
    values: HashMap<Bytes, Vec<Bytes>>,
    /// Keys with changes that were compacted while the node was not watched.
    compacted: HashSet<Bytes>,
}

impl Watcher {
    pub fn new(address: SocketAddr) -> Arc<Watcher> {
        let told = OnceLock::new();
        Arc::new(Watcher { address, told })
    }

    fn told(&self) -> watch::Receiver<KnownChanges> {
        let told = self.told.get_or_init(|| {
            let (sender, told) = watch::channel(KnownChanges::default());
            tokio::spawn(watch_on(self.address, sender));
            told
        });
        told.clone()
    }
}

/// Writes keys in one transaction, or reads what the watcher was told of them.
pub(super) async fn perform(
    connection: &mut Connection,
    canary: &Canary,
    watcher: &Watcher,
    steps: &[Step],
) -> Result<Completion<ObjectAction>, Unanswered> {
    let puts = steps.iter().filter_map(|step| match *step {
        Step::Append { key, value } => {
            Some(Request::RequestPut(put(name(key), canary.text(key, value))))
        }
        Step::Read { .. } => None,
    });
    let puts: Vec<_> = puts.collect();
    if !puts.is_empty() {
        if puts.len() < steps.len() {
            let text = "a watcher can't read in a transaction; nothing was sent";
            return Ok(Completion::Fail(Unsupported.with(text)));
        }
        connection.transaction(Vec::new(), puts).await?;
        let steps = steps.to_vec();
        return Ok(Completion::Ok(ObjectAction::Watched { steps }));
    }
    // The watcher has to know at least what a read finds.
    let names = steps.iter().map(|step| match step {
        Step::Append { key, .. } | Step::Read { key, .. } => name(*key),
    });
    let mut told = watcher.told();
    let found = connection.get_each(names.clone()).await?;
    let revisions = found.iter().flatten().map(|pair| pair.mod_revision);
    let last = revisions.max().unwrap_or_default();
    let Ok(told) = told.wait_for(|told| told.revision >= last).await else {
        return Ok(Completion::Fail(
            Aborted("watch").with("the watcher has ended"),
        ));
    };
    let mut reader = ValueReader::new(canary);
    let mut done = Vec::with_capacity(steps.len());
    for (step, name) in steps.iter().zip(names) {
        let (Step::Append { key, .. } | Step::Read { key, .. }) = step;
        if told.compacted.contains(name.as_bytes()) {
            return Ok(Completion::Fail(
                Aborted("compacted").with("changes were removed before the watcher was told"),
            ));
        }
        let values = told.values.get(name.as_bytes()).into_iter().flatten();
        let list = values.map(|bytes| reader.value(*key, bytes)).collect();
        done.push(Step::Read {
            key: *key,
            list: Some(list),
        });
    }
    Ok(reader.completion(ObjectAction::Watched { steps: done }))
}

/// Watches a node until no client is left, over as many connections as that takes.
async fn watch_on(address: SocketAddr, told: watch::Sender<KnownChanges>) {
    loop {
        tokio::select! {
            () = told.closed() => return,
            // A client that waits for what the watcher was not told gives up by itself.
            _ = watch_once(address, &told) => {}
        }
        tokio::time::sleep(PAUSE).await;
    }
}

/// Watches over one connection, from the first change on that the watcher doesn't know. The error: why it ended.
async fn watch_once(address: SocketAddr, told: &watch::Sender<KnownChanges>) -> Result<(), String> {
    let KeyRange { first, end } = watched();
    let create = WatchCreateRequest {
        key: first,
        range_end: end,
        start_revision: told.borrow().revision + 1,
    };
    let request = WatchRequest {
        request_union: Some(RequestUnion::CreateRequest(create)),
    };
    // etcd ends the watch with the stream of requests.
    let requests = stream::iter([request]).chain(stream::pending());
    let mut client = WatchClient::new(channel::open(address).await.map_err(|error| error.text)?);
    let broken = |status: tonic::Status| errors::chain(&status);
    let mut responses = client.watch(requests).await.map_err(broken)?.into_inner();
    while let Some(response) = responses.message().await.map_err(broken)? {
        if response.compact_revision > 0 {
            return skip_compacted(address, told).await;
        }
        if response.canceled {
            return Err(response.cancel_reason);
        }
        told.send_modify(|told| told.take(response));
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

/// Goes on behind changes that were compacted. A key has some of them if its version is not the number of its known
/// values.
async fn skip_compacted(
    address: SocketAddr,
    told: &watch::Sender<KnownChanges>,
) -> Result<(), String> {
    let text = |unanswered: Unanswered| format!("{unanswered:?}");
    let mut connection = Connection::open(address)
        .await
        .map_err(|error| error.text)?;
    let found = connection.range(get_all(watched())).await.map_err(text)?;
    told.send_modify(|told| {
        for pair in found.kvs {
            let known = told.values.get(&pair.key).map_or(0, Vec::len);
            if known as i64 != pair.version {
                told.compacted.insert(pair.key);
            }
        }
        told.revision = found.header.unwrap_or_default().revision;
    });
    Ok(())
}
