//! Sends a query to several nodes concurrently.

use std::time::Duration;

use futures_util::future::join_all;
use keyquake_cluster::Cluster;

use super::Watcher;

/// The timeout of one poll. A slower node counts as not responding in that round.
pub(super) const QUERY_TIMEOUT: Duration = Duration::from_millis(100);
/// The timeout of the initial query. It is longer because arming a trigger is not time-critical.
const BASELINE_TIMEOUT: Duration = Duration::from_secs(1);

/// A polled node, with the response that it gave when the trigger was armed.
pub(super) struct PolledNode {
    pub(super) node: u16,
    pub(super) name: String,
    pub(super) before: Option<String>,
}

/// Returns the responses at the time the trigger is armed. Later responses are compared with them.
pub(super) async fn baseline_responses(
    watcher: &dyn Watcher,
    cluster: &Cluster,
    query: &'static str,
    nodes: &[u16],
) -> Vec<PolledNode> {
    let polled = nodes.iter().map(|&node| PolledNode {
        node,
        name: cluster.id(node).to_owned(),
        before: None,
    });
    let mut polled: Vec<_> = polled.collect();
    let responses = query_all(watcher, query, &polled, BASELINE_TIMEOUT).await;
    for (polled, response) in polled.iter_mut().zip(responses) {
        polled.before = response;
    }
    polled
}

/// Returns the current response of each node, or `None` for a node that does not respond.
pub(super) async fn query_all(
    watcher: &dyn Watcher,
    query: &'static str,
    of: &[PolledNode],
    within: Duration,
) -> Vec<Option<String>> {
    let send_query =
        |polled: &PolledNode| tokio::time::timeout(within, watcher.query(polled.node, query));
    let responses = join_all(of.iter().map(send_query)).await;
    let given = responses.into_iter().map(|response| response.ok()?.ok());
    given.collect()
}
