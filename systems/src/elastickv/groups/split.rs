//! Splits a key range in two, as `elastickv-split` does.

use std::time::Duration;

use bytes::Bytes;
use elastickv_wire::distribution_client::DistributionClient;
use elastickv_wire::{ListRoutesRequest, RouteDescriptor, SplitRangeRequest};
use keyquake_cluster::NodeSpec;
use tokio::time::{Instant, sleep, timeout};

use crate::addresses::{self, GRPC};
use crate::elastickv::ready;
use crate::system::QUERY_TIMEOUT;
use crate::{channel, errors};

/// The overall timeout, including retries. A leader may have to be elected first.
const SPLIT_TIMEOUT: Duration = Duration::from_secs(15);
const SPLIT_ATTEMPT_TIMEOUT: Duration = Duration::from_secs(3);
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// Splits the range that contains `key`, and waits until the catalog has a range that starts at `key`.
pub(super) async fn split(nodes: &[NodeSpec], key: &str) -> Result<String, String> {
    let until = Instant::now() + SPLIT_TIMEOUT;
    let mut was_sent = false;
    loop {
        let tried = timeout(SPLIT_ATTEMPT_TIMEOUT, try_split(nodes, key, &mut was_sent)).await;
        match tried.unwrap_or_else(|_| Err(format!("no response within {SPLIT_ATTEMPT_TIMEOUT:?}")))
        {
            Ok(Some(shown)) if was_sent => return Ok(shown),
            Ok(Some(shown)) => {
                return Err(format!(
                    "the key range is already split at this key: {shown}"
                ));
            }
            Ok(None) if Instant::now() < until => {}
            Ok(None) => {
                return Err("the split was accepted, but the store's catalog of key ranges does not show it".to_owned());
            }
            Err(error) if Instant::now() >= until => return Err(error),
            Err(_) => sleep(RETRY_INTERVAL).await,
        }
    }
}

/// Describes the range that starts at `key`, or requests the split if there is none. The request includes the catalog
/// version, so it takes effect at most once even if it is resent.
async fn try_split(
    nodes: &[NodeSpec],
    key: &str,
    was_sent: &mut bool,
) -> Result<Option<String>, String> {
    let leader = ready::leader(&Default::default(), nodes, GRPC, QUERY_TIMEOUT)
        .await
        .ok_or("there is no leader")?;
    let leader = &nodes[usize::from(leader)];
    let channel = channel::open(addresses::of(leader, GRPC)).await;
    let mut client = DistributionClient::new(channel.map_err(|error| error.text)?);
    let listed = client.list_routes(ListRoutesRequest {}).await;
    let catalog = listed.map_err(|error| errors::chain(&error))?.into_inner();
    let split_key = Bytes::copy_from_slice(key.as_bytes());
    let has_key = |route: &&RouteDescriptor| {
        route.start <= split_key && (route.end.is_empty() || split_key < route.end)
    };
    let route = catalog
        .routes
        .iter()
        .find(has_key)
        .ok_or_else(|| format!("none of the store's key ranges contains {key:?}"))?;
    if route.start == split_key {
        return Ok(Some(format!(
            "version {} of the key range catalog on {} has {} ranges; a range of Raft group {} starts at {key:?}",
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
    let result = client.split_range(request).await;
    result.map(|_| None).map_err(|error| errors::chain(&error))
}
