//! Empties a queue once all faults are healed, so that a message that does not come is known to be lost.

use std::sync::Arc;
use std::time::Duration;

use elle_rs::history::Key;
use tokio::time::Instant;

use crate::generator::{VISIBILITY_S, receive};
use crate::logical_client::{ClientContext, LogicalClient};
use crate::runner::RunError;

/// The most messages that one receive may ask for.
const BATCH: u64 = 10;
/// Between two receives of a queue that seems empty.
const PAUSE: Duration = Duration::from_millis(100);
/// By then each hidden message has become visible, and was asked for several times.
const EMPTY_FOR: Duration = Duration::from_secs(VISIBILITY_S + 1);

/// Receives and acknowledges through each node in turn, until the queue stays empty or the time is up.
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
        let asking = receive(queue, BATCH, VISIBILITY_S, true);
        if !client.perform(asking, node).await? {
            // A node that is down for good must not keep the others from emptying the queue.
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
