//! The seeded bug `connections-never-freed`.

use std::sync::{Mutex, PoisonError};

use futures_util::FutureExt as _;
use tokio::net::TcpStream;

use crate::bugs::{self, Bug};

/// A node stops accepting connections once it has leaked this many.
const CONNECTIONS_MAX: usize = 200;

/// Connections that the client closed while a command was in progress.
static LEAKED_CONNECTIONS: Mutex<Vec<TcpStream>> = Mutex::new(Vec::new());

/// Returns true if the connection should be leaked, because its client closed it before the response.
pub(super) fn is_never_freed(stream: &TcpStream) -> bool {
    let next = || stream.peek(&mut [0]).now_or_never();
    bugs::on(Bug::ConnectionsNeverFreed) && matches!(next(), Some(Ok(0) | Err(_)))
}

/// Leaks a connection.
pub(super) fn keep(stream: TcpStream) {
    let given_up = LEAKED_CONNECTIONS.lock();
    given_up
        .unwrap_or_else(PoisonError::into_inner)
        .push(stream);
}

/// Returns immediately, or blocks forever if the connection limit is reached.
pub(super) async fn wait_for_capacity() {
    let kept = LEAKED_CONNECTIONS
        .lock()
        .unwrap_or_else(PoisonError::into_inner)
        .len();
    if kept >= CONNECTIONS_MAX {
        bugs::took_effect(Bug::ConnectionsNeverFreed);
        std::future::pending::<()>().await;
    }
}
