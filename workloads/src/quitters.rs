//! Quitters are clients that connect, send a read and disconnect before the response. The node must keep serving
//! other clients.
//!
//! Their reads are not recorded in the history, because the responses are ignored.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use elle_rs::history::Key;
use futures_util::future::join_all;
use tokio::task::JoinSet;
use tokio::time::Instant;

use crate::logical_client::ClientContext;
use crate::operation::Operation;
use crate::workload::WorkloadOptions;

/// The maximum number of concurrent quitter connections.
pub(crate) const QUITTERS_MAX: u32 = 300;
const WAVES: u32 = 3;
const BETWEEN_WAVES: Duration = Duration::from_secs(1);
/// The range of delays in milliseconds after which quitters disconnect. Some disconnect while still connecting.
const HANG_UP_MS: Range<u32> = 5..25;

/// Starts a workload's quitters, which arrive in waves once a third of the workload's duration has passed. Dropping the
/// result cancels them.
pub(crate) fn start(
    options: &WorkloadOptions,
    context: &Arc<ClientContext>,
    keys: Range<Key>,
    (start, end): (Instant, Instant),
) -> JoinSet<()> {
    let mut tasks = JoinSet::new();
    if options.quitters == 0 {
        return tasks;
    }
    let (options, context) = (options.clone(), context.clone());
    tasks.spawn(async move {
        for wave in 0..WAVES {
            tokio::time::sleep_until(start + (end - start) / 3 + wave * BETWEEN_WAVES).await;
            let quitters = (0..options.quitters).map(|quitter| {
                let key = keys.start + u64::from(quitter % options.keys);
                let read = (options.name.read)(&options, key, u64::from(quitter));
                quit(&context, quitter, read)
            });
            join_all(quitters).await;
        }
    });
    tasks
}

/// Sends a read on a new connection, and drops the connection shortly afterwards.
async fn quit(context: &ClientContext, quitter: u32, read: Operation) {
    let node = (quitter % u32::from(context.nodes)) as u16;
    let mut client = context.connect.connect(context.protocol, node);
    let reading = async {
        match &read {
            Operation::Action(action) => drop(client.invoke(action).await),
            Operation::Object(action) => drop(client.invoke_object(action).await),
        }
    };
    let hang_up_ms = HANG_UP_MS.start + quitter % (HANG_UP_MS.end - HANG_UP_MS.start);
    let hang_up = tokio::time::sleep(Duration::from_millis(hang_up_ms.into()));
    tokio::select! {
        () = reading => {}
        () = hang_up => {}
    }
}
