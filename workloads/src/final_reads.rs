//! Reads back every key of every workload after all faults have healed.

use std::collections::{BTreeSet, VecDeque};
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use elle_rs::history::Key;
use tokio::task::JoinSet;
use tokio::time::Instant;

use crate::client::LeaderHint;
use crate::drain::drain;
use crate::generator::{KEY_SLOTS, QUEUE};
use crate::logical_client::LogicalClient;
use crate::object::ObjectAction;
use crate::operation::Operation;
use crate::runner::{RunError, RunSummary, Setup};
use crate::workload::WorkloadOptions;

/// The delay before retrying a key that has not yet been read successfully.
const PAUSE: Duration = Duration::from_millis(100);

/// Statistics of the final reads.
#[derive(Clone, Debug, Default)]
pub struct FinalSummary {
    /// The number of reads sent. Each is a separate operation.
    pub reads: u64,
    /// The number of keys with at least one `ok` read.
    pub keys_read: u64,
    /// The keys without an `ok` read, each with the index of its workload.
    pub keys_unread: Vec<(u16, Key)>,
    /// The keys that were read, but not through every node, as the workload's index, the key and a node that failed.
    pub partly_read: Vec<(u16, Key, u16)>,
}

/// Reads every key of every workload through every node, for at most `limit`.
///
/// Each key is read through one node first, and then through the others. Keys without a successful read are then
/// retried as new operations, until each has been read once or the time limit is reached. Queues are drained. If
/// followers may be stale by design, all reads go to the leader.
///
/// Each failed retry is followed by a read of another key through the same node, so that the checker can distinguish
/// unreadable data from an outage.
///
/// This function records only operations. The caller must record the phase change first.
pub async fn final_reads(
    setup: &Setup,
    summary: &RunSummary,
    limit: Duration,
) -> Result<FinalSummary, RunError> {
    let deadline = Instant::now() + limit;
    let leader = Some(&setup.leader).filter(|leader| leader.has_stale_followers());
    let nodes = if leader.is_some() { 1 } else { setup.nodes };
    let mut tasks = JoinSet::new();
    let mut queues = Vec::new();
    for (position, workload) in setup.positions().zip(&summary.workloads) {
        let queue = Arc::new(ReadQueue::new(workload.keys.clone(), nodes));
        queues.push((position, queue.clone()));
        let context = setup.context(position);
        if workload.name == &QUEUE {
            for key in workload.keys.clone() {
                tasks.spawn(drain(context.clone(), key, deadline));
            }
        }
        for reader in 0..clients(setup, position) {
            let (queue, context) = (queue.clone(), context.clone());
            let options = setup.options[usize::from(position)].clone();
            let client = LogicalClient::new(context, reader);
            tasks.spawn(read(queue, client, options, leader.cloned(), deadline));
        }
    }
    while let Some(joined) = tasks.join_next().await {
        joined.map_err(|error| RunError::Bug(error.to_string()))??;
    }
    let mut total = FinalSummary::default();
    for (position, queue) in queues {
        let state = queue.lock();
        total.reads += state.reads;
        for &(key, node) in &state.failed {
            if leader.is_none() && state.read[queue.index(key)] {
                total.partly_read.push((position, key, node));
            }
        }
        for (key, read) in queue.keys.clone().zip(&state.read) {
            if *read {
                total.keys_read += 1;
            } else {
                total.keys_unread.push((position, key))
            }
        }
    }
    Ok(total)
}

/// Returns the number of clients that read a workload's keys. If the workload may back off, it gets its share of the
/// concurrency that the store sustained, and enough clients to make progress while one node hangs.
fn clients(setup: &Setup, position: u16) -> u32 {
    let options = &setup.options[usize::from(position)];
    if !options.backoff {
        return options.clients;
    }
    let share = setup.backoff.total_limit() / setup.options.len() as f64;
    (share.ceil() as u32).max(2).min(options.clients)
}

/// Performs the queued reads until none are left or the deadline passes. If `leader` is given, reads go to the leader
/// instead of the node that the queue selects.
async fn read(
    queue: Arc<ReadQueue>,
    mut client: LogicalClient,
    options: WorkloadOptions,
    leader: Option<Arc<dyn LeaderHint>>,
    deadline: Instant,
) -> Result<(), RunError> {
    while Instant::now() < deadline {
        match queue.take() {
            Next::Read {
                key,
                node,
                again,
                turn,
            } => {
                if again {
                    tokio::time::sleep_until(deadline.min(Instant::now() + PAUSE)).await;
                }
                let operation = queue.operation(&options, key, turn);
                let target = leader.as_ref().map_or(Some(node), |hint| hint.leader());
                let mut ok = false;
                if let Some(target) = target {
                    ok = client.perform(operation, target).await?;
                    if again && !ok && Instant::now() < deadline {
                        let control = (options.name.read)(&options, queue.take_control(key), turn);
                        client.perform(control, target).await?;
                    }
                }
                queue.done(key, node, ok);
            }
            Next::Wait => tokio::time::sleep_until(deadline.min(Instant::now() + PAUSE)).await,
            Next::Nothing => break,
        }
    }
    Ok(())
}

/// The keys that remain to be read, and the results so far.
struct ReadQueue {
    keys: Range<Key>,
    nodes: u16,
    state: Mutex<State>,
}

struct State {
    /// The number of reads started in the first pass, which reads every key through every node. The pass has one round
    /// per node, and each round reads every key once, through a node that has not been used for that key yet.
    walked: u64,
    again: VecDeque<(Key, u16)>,
    under_way: u64,
    read: Vec<bool>,
    /// The keys whose last read through a node failed, with that node.
    failed: BTreeSet<(Key, u16)>,
    reads: u64,
}

/// A reader's next task.
enum Next {
    Read {
        key: Key,
        node: u16,
        again: bool,
        /// The number of reads that started before this one.
        turn: u64,
    },
    Wait,
    Nothing,
}

impl ReadQueue {
    fn new(keys: Range<Key>, nodes: u16) -> Self {
        let count = (keys.end - keys.start) as usize;
        Self {
            keys,
            nodes,
            state: Mutex::new(State {
                walked: 0,
                again: VecDeque::new(),
                under_way: 0,
                read: vec![false; count],
                failed: BTreeSet::new(),
                reads: 0,
            }),
        }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns a read of a key. A collection is counted only after its elements have been read, because a store can
    /// count elements that it can no longer decode.
    fn operation(&self, options: &WorkloadOptions, key: Key, turn: u64) -> Operation {
        let is_read = self.lock().read[self.index(key)];
        match (options.name.read)(options, key, turn) {
            Operation::Object(ObjectAction::Size { of, .. }) if !is_read => {
                Operation::Object(ObjectAction::Elements {
                    of,
                    way: turn,
                    elements: None,
                })
            }
            operation => operation,
        }
    }

    fn take(&self) -> Next {
        let mut state = self.lock();
        let count = state.read.len() as u64;
        let (key, node, again) = if state.walked < count * u64::from(self.nodes) {
            let (round, offset) = (state.walked / count, state.walked % count);
            state.walked += 1;
            let node = ((offset + round) % u64::from(self.nodes)) as u16;
            (self.keys.start + offset, node, false)
        } else {
            loop {
                match state.again.pop_front() {
                    Some((key, _)) if state.read[self.index(key)] => {}
                    Some((key, node)) => break (key, node, true),
                    None if state.under_way > 0 => return Next::Wait,
                    None => return Next::Nothing,
                }
            }
        };
        state.under_way += 1;
        let turn = state.reads;
        state.reads += 1;
        Next::Read {
            key,
            node,
            again,
            turn,
        }
    }

    /// Returns a key in the same Raft group that a serving node can read. If no such key has been read, this is one that
    /// was never written, because a lost encryption key can make all written keys unreadable.
    fn take_control(&self, failed: Key) -> Key {
        let mut state = self.lock();
        state.reads += 1;
        let mut key = self.keys.start + (failed - self.keys.start) % KEY_SLOTS;
        while state.read.get(self.index(key)) == Some(&false) {
            key += KEY_SLOTS;
        }
        key
    }

    fn done(&self, key: Key, node: u16, ok: bool) {
        let mut state = self.lock();
        state.under_way -= 1;
        let index = self.index(key);
        state.read[index] |= ok;
        if ok {
            state.failed.remove(&(key, node));
        } else {
            state.failed.insert((key, node));
        }
        if !state.read[index] {
            state.again.push_back((key, (node + 1) % self.nodes));
        }
    }

    fn index(&self, key: Key) -> usize {
        (key - self.keys.start) as usize
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn collection_is_counted_only_after_its_elements_were_read() {
        let queue = ReadQueue::new(0..1, 3);
        let options = WorkloadOptions::of(&crate::generator::STREAM);
        let counts = || {
            matches!(
                queue.operation(&options, 0, 0),
                Operation::Object(ObjectAction::Size { .. })
            )
        };
        assert!(!counts());
        queue.lock().read[0] = true;
        assert!(counts());
    }

    #[test]
    fn control_key_is_readable_or_unused_and_in_the_same_group() {
        let queue = ReadQueue::new(100..110, 3);
        queue.lock().read[5] = true;
        assert_eq!(queue.take_control(109), 105);
        assert_eq!(queue.take_control(103), 111);
    }
}
