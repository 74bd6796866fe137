//! elastickv's `Distribution` service. It manages the range catalog, which is stored as a string in the default
//! group.

use std::sync::PoisonError;

use bytes::Bytes;
use elastickv_wire::distribution_server::Distribution;
use elastickv_wire::{
    ListRoutesRequest, ListRoutesResponse, RouteDescriptor, SplitRangeRequest, SplitRangeResponse,
};
use prost::Message as _;
use tonic::{Request, Response, Status};

use super::{Ranges, Router};
use crate::bugs::{self, Bug};
use crate::command;
use crate::wire::reply::Shape;
use crate::wire::step::Op;
use crate::wire::{CompareAndSet, Get, Set, SetIf};

const KEY: Bytes = Bytes::from_static(b"!dist|catalog");

/// The catalog service, which runs on every node.
pub struct CatalogService(pub Router);

impl CatalogService {
    async fn run(&self, op: Op) -> Result<Option<Shape>, Status> {
        let executed = self.0.default_group().execute(command::single(op)).await;
        let (reply, _) = executed.map_err(|error| Status::internal(error.to_string()))?;
        Ok(reply.shape)
    }

    /// Returns the catalog and its stored bytes. Until the first split, the catalog is derived from the command-line
    /// flags and is not stored.
    async fn read(&self) -> Result<(ListRoutesResponse, Option<Bytes>), Status> {
        if let Some(Shape::Bulk(stored)) = self.run(Op::Get(Get { key: KEY })).await? {
            let catalog = ListRoutesResponse::decode(stored.clone())
                .map_err(|error| Status::internal(error.to_string()))?;
            return Ok((catalog, Some(stored)));
        }
        let ranges = self.0.ranges.read().unwrap_or_else(PoisonError::into_inner);
        let catalog = ListRoutesResponse {
            catalog_version: 1,
            routes: ranges.0.clone(),
        };
        Ok((catalog, None))
    }

    /// Replaces the catalog with a compare-and-set. Returns false if it has changed since it was read.
    async fn replace(
        &self,
        read: Option<Bytes>,
        next: &ListRoutesResponse,
    ) -> Result<bool, Status> {
        let (key, value) = (KEY, next.encode_to_vec().into());
        let op = match read {
            Some(expected) => Op::CompareAndSet(CompareAndSet {
                key,
                expected,
                value,
            }),
            None => Op::Set(Set {
                key,
                value,
                condition: SetIf::Absent.into(),
                answers_integer: true,
                ..Set::default()
            }),
        };
        Ok(self.run(op).await? == Some(Shape::Integer(1)))
    }

    /// For `split-moves-keys`: routes the new range to the next group, on this node only.
    fn move_if_seeded(&self, mut routes: Vec<RouteDescriptor>, new: usize) {
        if bugs::acts(Bug::SplitMovesKeys) {
            routes[new].raft_group_id = routes[new].raft_group_id % self.0.group_count() + 1;
            *self
                .0
                .ranges
                .write()
                .unwrap_or_else(PoisonError::into_inner) = Ranges(routes);
        }
    }
}

#[tonic::async_trait]
impl Distribution for CatalogService {
    async fn list_routes(
        &self,
        _: Request<ListRoutesRequest>,
    ) -> Result<Response<ListRoutesResponse>, Status> {
        Ok(Response::new(self.read().await?.0))
    }

    async fn split_range(
        &self,
        request: Request<SplitRangeRequest>,
    ) -> Result<Response<SplitRangeResponse>, Status> {
        let request = request.into_inner();
        let conflict = || Status::aborted("catalog version conflict");
        let (mut catalog, stored) = self.read().await?;
        if catalog.catalog_version != request.expected_catalog_version {
            return Err(conflict());
        }
        let ids = || catalog.routes.iter().map(|route| route.route_id);
        let index = ids()
            .position(|id| id == request.route_id)
            .ok_or_else(|| Status::not_found("unknown route"))?;
        let last_id = ids().max().unwrap_or_default();
        let (parent, key) = (catalog.routes[index].clone(), request.split_key);
        if key <= parent.start || (!parent.end.is_empty() && key >= parent.end) {
            return Err(Status::invalid_argument(
                "the split key is not inside the route's key range",
            ));
        }
        let left = RouteDescriptor {
            route_id: last_id + 1,
            end: key.clone(),
            ..parent.clone()
        };
        let right = RouteDescriptor {
            route_id: last_id + 2,
            start: key,
            ..parent
        };
        catalog
            .routes
            .splice(index..=index, [left.clone(), right.clone()]);
        catalog.catalog_version += 1;
        if !self.replace(stored, &catalog).await? {
            return Err(conflict());
        }
        self.move_if_seeded(catalog.routes, index + 1);
        Ok(Response::new(SplitRangeResponse {
            catalog_version: catalog.catalog_version,
            left: Some(left),
            right: Some(right),
        }))
    }
}
