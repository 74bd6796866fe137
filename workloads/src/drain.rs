//! Drains a queue after all faults have healed, so that any message that is not delivered is known to be lost.

use std::sync::Arc;
use std::time::Duration;

use elle_rs::history::Key;
use tokio::time::Instant;

use crate::generator::{VISIBILITY_S, receive};
use crate::logical_client::{ClientContext, LogicalClient};
use crate::runner::RunError;

/// The maximum number of messages that one receive may request.
const BATCH: u64 = 10;
/// The delay between receives from a queue that appears empty.
const PAUSE: Duration = Duration::from_millis(100);
/// How long a queue must appear empty before draining stops. This is long enough for every visibility timeout to expire
/// and for the queue to be polled several more times.
const EMPTY_FOR: Duration = Duration::from_secs(VISIBILITY_S + 1);

/// Receives and acknowledges messages through each node in turn, until the queue stays empty or the deadline passes.
pub(crate) async fn drain(
    context: Arc<ClientContext>,
    queue: Key,
    deadline: Instant,
) -> Result<(), RunError> {
    let mut nodes = (0..context.nodes).cycle();
    let mut client = LogicalClient::new(context, 0);
    let mut empty_since = None;
    while let Some(node) = nodes.next()
        && Instant::now() < deadline
    {
        let request = receive(queue, BATCH, VISIBILITY_S, true);
        if !client.perform(request, node).await? {
            // A node that is permanently down must not prevent draining through the other nodes.
            continue;
        }
        while let Some(acknowledgement) = client.seen.next_acknowledgement() {
            client.perform(acknowledgement, node).await?;
            empty_since = None;
        }
        match empty_since {
            None => empty_since = Some(Instant::now()),
            Some(since) if since.elapsed() > EMPTY_FOR => break,
            Some(_) => tokio::time::sleep(PAUSE).await,
        }
    }
    Ok(())
}
