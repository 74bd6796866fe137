//! Listeners are clients that wait a long time for the responses to their writes, as [readers](crate::readers) do for
//! reads.
//!
//! A partitioned or paused node may take several seconds to respond to a write. While a listener waits for such a
//! response, another client takes its place, so that the node receives as many requests as it would from clients that
//! time out.

use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;

use crate::logical_client::LogicalClient;
use crate::recorder::RecordError;
use crate::workload::WorkloadOptions;

/// The maximum number of replaced listeners that may still be waiting for a response, per client in the workload.
const WAITING_PER_CLIENT: u32 = 8;

/// A client's operation in flight.
pub(crate) type PendingOperation = BoxFuture<'static, Progress>;

pub(crate) enum Progress {
    Done(LogicalClient, Result<bool, RecordError>),
    /// A listener's operation has completed after another client took the listener's place.
    Late(LogicalClient, Result<bool, RecordError>),
    /// The regular timeout has passed, and the listener with this client index is still waiting for its response.
    Waits(u32, PendingOperation),
}

/// Tracks the listeners (clients with a long timeout) of one workload. Every second client of each node is a listener.
pub(crate) struct Listeners {
    op_timeout: Duration,
    /// The timeout of a listener, or `None` if there are no listeners.
    patience: Option<Duration>,
    nodes: u32,
    /// The number of listeners that were replaced and are still waiting for a response. At most `waiting_max`.
    waiting: u32,
    waiting_max: u32,
}

impl Listeners {
    pub(crate) fn of(options: &WorkloadOptions, nodes: u16) -> Listeners {
        let is_longer = options.patience > options.op_timeout;
        Listeners {
            op_timeout: options.op_timeout,
            patience: (options.readers > 0 && is_longer).then_some(options.patience),
            nodes: u32::from(nodes),
            waiting: 0,
            waiting_max: options.clients * WAITING_PER_CLIENT,
        }
    }

    fn patience(&self, position: u32) -> Option<Duration> {
        let is_listener = position / self.nodes % 2 == 1;
        self.patience.filter(|_| is_listener)
    }

    /// Returns the timeout for the client at index `position`. `left` is the time remaining until the workload ends.
    pub(crate) fn timeout(&self, position: u32, left: Duration) -> Duration {
        let timeout = self.patience(position).unwrap_or(self.op_timeout);
        timeout.min(left + self.op_timeout)
    }

    /// Wraps a listener's operation so that it yields [`Progress::Waits`] once the regular timeout has passed.
    pub(crate) fn watch(
        &self,
        position: u32,
        mut performing: PendingOperation,
    ) -> PendingOperation {
        if self.patience(position).is_none() {
            return performing;
        }
        let op_timeout = self.op_timeout;
        async move {
            match tokio::time::timeout(op_timeout, &mut performing).await {
                Ok(done) => done,
                Err(_) => Progress::Waits(position, performing),
            }
        }
        .boxed()
    }

    /// Continues waiting for a listener's operation. Also returns whether another client may replace the listener.
    pub(crate) fn wait_on(&mut self, performing: PendingOperation) -> (PendingOperation, bool) {
        if self.waiting == self.waiting_max {
            return (performing, false);
        }
        self.waiting += 1;
        let late = performing.map(|progress| match progress {
            Progress::Done(client, result) => Progress::Late(client, result),
            other => other,
        });
        (late.boxed(), true)
    }

    /// Records that a replaced client's operation has completed.
    pub(crate) fn record_completion(&mut self) {
        self.waiting -= 1;
    }
}
