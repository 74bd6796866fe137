//! A member's side of the rewrite job and of `retire-dek`. The leader calls this service on every member.

use std::sync::Arc;
use std::time::Duration;

use tonic::{Request, Response, Status};

use crate::consensus::Node;
use crate::fsm::Fsm;
use crate::wire::key_lifecycle_server::KeyLifecycle;
use crate::wire::{KeyUsageRequest, KeyUsageResponse, LocalRewriteRequest, LocalRewriteResponse};

const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// The KeyLifecycle service, which runs on every node.
pub struct LifecycleService {
    node: Node,
    fsm: Arc<Fsm>,
}

impl LifecycleService {
    /// Creates the service for a node.
    pub fn new(node: Node, fsm: Arc<Fsm>) -> Self {
        Self { node, fsm }
    }

    /// Waits until this node has applied `index`. The leader cancels the request if that takes too long.
    async fn catch_up(&self, index: u64) {
        while self.node.status().applied < index {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
}

#[tonic::async_trait]
impl KeyLifecycle for LifecycleService {
    async fn rewrite(
        &self,
        request: Request<LocalRewriteRequest>,
    ) -> Result<Response<LocalRewriteResponse>, Status> {
        self.catch_up(request.into_inner().index).await;
        self.node
            .rewrite()
            .await
            .map_err(|error| Status::unavailable(error.to_string()))?;
        Ok(Response::new(LocalRewriteResponse {}))
    }

    async fn get_key_usage(
        &self,
        request: Request<KeyUsageRequest>,
    ) -> Result<Response<KeyUsageResponse>, Status> {
        let KeyUsageRequest { index, key_id } = request.into_inner();
        self.catch_up(index).await;
        let fsm = self.fsm.clone();
        let usage = tokio::task::spawn_blocking(move || fsm.key_usage(key_id)).await;
        let reason = match usage.map_err(|error| Status::internal(error.to_string()))? {
            Ok(reason) => reason,
            Err(error) => Some(format!("the node's files could not be checked: {error}")),
        };
        Ok(Response::new(KeyUsageResponse { reason }))
    }
}
