//! The `transfer` step for a store defined by a store file.

use std::time::{Duration, Instant};

use async_trait::async_trait;
use keyquake_nemesis::{Context, Fault, PlannedFault};
use tokio::time::{sleep, timeout};

use super::Maintenance;
use super::member::spec;

/// The step's name in plans.
pub(crate) const NAME: &str = "transfer";

/// How long a transfer is retried. There may be no leader, or the target may still be catching up.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(20);
/// Raft abandons a transfer after an election timeout, but the request may keep waiting.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// Rejects a transfer that the store does not support.
pub(super) fn check(step: &PlannedFault, is_defined: bool) -> Result<(), String> {
    if !is_defined {
        return Err(
            "this store does not support `transfer`: its store file has no [transfer] section"
                .to_owned(),
        );
    }
    if !step.details.is_empty() {
        return Err(
            "`transfer` takes only a target if the store is defined by a store file".to_owned(),
        );
    }
    Ok(())
}

struct FileTransfer<'a> {
    maintenance: &'a dyn Maintenance,
    node: u16,
}

pub(super) fn make<'a>(
    maintenance: &'a dyn Maintenance,
    nodes: &[u16],
) -> Result<Box<dyn Fault + 'a>, String> {
    let node = *nodes.first().ok_or("the step has no target node")?;
    Ok(Box::new(FileTransfer { maintenance, node }))
}

#[async_trait]
impl Fault for FileTransfer<'_> {
    fn nodes(&self) -> Vec<u16> {
        vec![self.node]
    }

    async fn apply(&mut self, context: &Context<'_>) -> Result<String, String> {
        let node = spec(context, self.node).await?;
        let (name, deadline) = (&node.id, Instant::now() + TRANSFER_TIMEOUT);
        let mut last_attempt: Option<String> = None;
        loop {
            let leader = context.leader.leader().await;
            if leader == Some(self.node) {
                return Ok(match last_attempt {
                    Some(_) => format!("leadership was transferred to {name}"),
                    None => format!("{name} is already the leader"),
                });
            }
            if Instant::now() >= deadline {
                return Err(format!(
                    "{name} did not become the leader within {} s: {}",
                    TRANSFER_TIMEOUT.as_secs(),
                    last_attempt
                        .as_deref()
                        .unwrap_or("there is no known leader")
                ));
            }
            if let Some(leader) = leader {
                let leader = spec(context, leader).await?;
                let request = self.maintenance.transfer(&node, &leader);
                last_attempt = Some(match timeout(REQUEST_TIMEOUT, request).await {
                    Ok(Ok(())) => "the request succeeded, but had no effect".to_owned(),
                    Ok(Err(error)) => error,
                    Err(_) => "the request timed out".to_owned(),
                });
            }
            sleep(RETRY_INTERVAL).await;
        }
    }

    async fn check(&mut self, _: &Context<'_>) -> Result<String, String> {
        Ok("the node became leader".to_owned())
    }

    async fn heal(&mut self, _: &Context<'_>) -> Result<String, String> {
        Ok("nothing to undo: the node leads until the next election".to_owned())
    }
}
