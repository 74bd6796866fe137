//! Constructors for etcd's protocol messages.

use bytes::Bytes;
use etcd_wire::compare::{CompareResult, CompareTarget, TargetUnion};
use etcd_wire::request_op::Request;
use etcd_wire::{Compare, DeleteRangeRequest, KeyValue, PutRequest, RangeRequest};

/// The half-open key range `first..end`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct KeyRange {
    pub first: Bytes,
    pub end: Bytes,
}

pub(super) fn get(key: impl Into<Bytes>) -> RangeRequest {
    RangeRequest {
        key: key.into(),
        ..RangeRequest::default()
    }
}

pub(super) fn get_all(keys: KeyRange) -> RangeRequest {
    RangeRequest {
        range_end: keys.end,
        ..get(keys.first)
    }
}

pub(super) fn put(key: String, value: impl Into<Bytes>) -> PutRequest {
    PutRequest {
        key: Bytes::from(key),
        value: value.into(),
        ..PutRequest::default()
    }
}

pub(super) fn delete(keys: KeyRange) -> Request {
    Request::RequestDeleteRange(DeleteRangeRequest {
        key: keys.first,
        range_end: keys.end,
    })
}

/// Builds a comparison that holds if the key is unchanged since it was read. A missing key has revision 0.
pub(super) fn is_unchanged(key: String, found: Option<&KeyValue>) -> Compare {
    let revision = found.map_or(0, |pair| pair.mod_revision);
    Compare {
        result: CompareResult::Equal.into(),
        target: CompareTarget::Mod.into(),
        key: Bytes::from(key),
        target_union: Some(TargetUnion::ModRevision(revision)),
        ..Compare::default()
    }
}

pub(super) fn has_value(key: String, value: Vec<u8>) -> Compare {
    Compare {
        result: CompareResult::Equal.into(),
        target: CompareTarget::Value.into(),
        key: Bytes::from(key),
        target_union: Some(TargetUnion::Value(value.into())),
        ..Compare::default()
    }
}

/// Builds a comparison that holds if the range contains keys. If `are_there` is false, it holds if the range is empty.
pub(super) fn exist(keys: KeyRange, are_there: bool) -> Compare {
    let result = if are_there {
        CompareResult::Greater
    } else {
        CompareResult::Equal
    };
    Compare {
        result: result.into(),
        target: CompareTarget::Create.into(),
        key: keys.first,
        range_end: keys.end,
        target_union: Some(TargetUnion::CreateRevision(0)),
    }
}
