//! Splits a range of keys in two, as `elastickv-split` does.

use std::time::Duration;

use bytes::Bytes;
use elastickv_wire::distribution_client::DistributionClient;
use elastickv_wire::{ListRoutesRequest, RouteDescriptor, SplitRangeRequest};
use keyquake_cluster::NodeSpec;
use tokio::time::{Instant, sleep, timeout};

use crate::addresses::{self, GRPC};
use crate::elastickv::ready;
use crate::{channel, errors};

/// How long all tries together may take: a leader may have to be elected first.
const SPLIT_WITHIN: Duration = Duration::from_secs(15);
const TRY_WITHIN: Duration = Duration::from_secs(3);
const TRY_AGAIN: Duration = Duration::from_millis(100);

/// Splits the range that has this key, and waits until the catalog shows a range that begins with it.
pub(super) async fn split(nodes: &[NodeSpec], key: &str) -> Result<String, String> {
    let until = Instant::now() + SPLIT_WITHIN;
    let mut was_sent = false;
    loop {
        let tried = timeout(TRY_WITHIN, try_split(nodes, key, &mut was_sent)).await;
        match tried.unwrap_or_else(|_| Err(format!("no answer within {TRY_WITHIN:?}"))) {
            Ok(Some(shown)) if was_sent => return Ok(shown),
            Ok(Some(shown)) => return Err(format!("there was nothing to split: {shown}")),
            Ok(None) if Instant::now() < until => {}
            Ok(None) => return Err("it was accepted, and the catalog does not show it".to_owned()),
            Err(error) if Instant::now() >= until => return Err(error),
            Err(_) => sleep(TRY_AGAIN).await,
        }
    }
}

/// Gives the range that begins with the key, or asks for the split. The request names the catalog's version, so it
/// takes effect once however often it is sent.
async fn try_split(
    nodes: &[NodeSpec],
    key: &str,
    was_sent: &mut bool,
) -> Result<Option<String>, String> {
    let leader = ready::leader(nodes).await.ok_or("there is no leader")?;
    let leader = &nodes[usize::from(leader)];
    let channel = channel::open(addresses::of(leader, GRPC)).await;
    let mut client = DistributionClient::new(channel.map_err(|error| error.text)?);
    let listed = client.list_routes(ListRoutesRequest {}).await;
    let catalog = listed.map_err(|error| errors::chain(&error))?.into_inner();
    let split_key = Bytes::copy_from_slice(key.as_bytes());
    let has_key = |route: &&RouteDescriptor| {
        route.start <= split_key && (route.end.is_empty() || split_key < route.end)
    };
    let route = catalog.routes.iter().find(has_key);
    let route = route.ok_or_else(|| format!("no range of the catalog has {key:?}"))?;
    if route.start == split_key {
        return Ok(Some(format!(
            "version {} of the catalog of {} has {} ranges; one of group {} begins with {key:?}",
            catalog.catalog_version,
            leader.id,
            catalog.routes.len(),
            route.raft_group_id
        )));
    }
    let request = SplitRangeRequest {
        expected_catalog_version: catalog.catalog_version,
        route_id: route.route_id,
        split_key,
    };
    *was_sent = true;
    let answer = client.split_range(request).await;
    answer.map(|_| None).map_err(|error| errors::chain(&error))
}
