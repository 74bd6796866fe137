//! Extracts revisions and key changes from etcd's messages, for the revision log.

use etcd_wire::request_op::Request;
use etcd_wire::response_op::Response;
use etcd_wire::{KeyValue, PutResponse, RangeResponse, ResponseHeader, TxnResponse};
use keyquake_record::{KeyChange, NumberedChange, RequestKind, RevisionResponse};

/// Converts a revision. etcd's revisions are positive, so a negative one becomes 0, which the checker reports.
pub(super) fn unsigned(revision: i64) -> u64 {
    u64::try_from(revision).unwrap_or(0)
}

pub(super) fn numbered(pair: &KeyValue) -> NumberedChange {
    NumberedChange {
        revision: unsigned(pair.mod_revision),
        change: KeyChange::put(&pair.key, &pair.value),
    }
}

/// Returns the change that a step requests, or `None` for a read or a range deletion.
pub(super) fn change(step: &Request) -> Option<KeyChange> {
    match step {
        Request::RequestPut(put) => Some(KeyChange::put(&put.key, &put.value)),
        Request::RequestDeleteRange(delete) if delete.range_end.is_empty() => {
            Some(KeyChange::deletion(&delete.key))
        }
        Request::RequestDeleteRange(_) | Request::RequestRange(_) => None,
    }
}

fn empty(sent_ns: u64, kind: RequestKind, header: Option<ResponseHeader>) -> RevisionResponse {
    RevisionResponse {
        sent_ns,
        kind,
        stream: String::new(),
        revision: header.map(|header| unsigned(header.revision)),
        written: Vec::new(),
        read: Vec::new(),
    }
}

pub(super) fn of_range(sent_ns: u64, kind: RequestKind, range: &RangeResponse) -> RevisionResponse {
    RevisionResponse {
        read: range.kvs.iter().map(numbered).collect(),
        ..empty(sent_ns, kind, range.header)
    }
}

pub(super) fn of_put(sent_ns: u64, written: Vec<KeyChange>, put: &PutResponse) -> RevisionResponse {
    RevisionResponse {
        written,
        read: put.prev_kv.iter().map(numbered).collect(),
        ..empty(sent_ns, RequestKind::Write, put.header)
    }
}

/// Describes a transaction, given the [`change`] of each step. A transaction gets a new revision only if one of its
/// steps changed a key.
pub(super) fn of_transaction(
    sent_ns: u64,
    changes: Vec<Option<KeyChange>>,
    done: &TxnResponse,
) -> RevisionResponse {
    // etcd serves a transaction without steps from its local state.
    let kind = if changes.is_empty() {
        RequestKind::PastRead
    } else {
        RequestKind::Read
    };
    let mut recorded = empty(sent_ns, kind, done.header);
    for (change, step) in changes.into_iter().zip(&done.responses) {
        match &step.response {
            Some(Response::ResponseRange(range)) => {
                recorded.read.extend(range.kvs.iter().map(numbered));
            }
            Some(Response::ResponseDeleteRange(delete)) if delete.deleted == 0 => {}
            Some(Response::ResponsePut(_) | Response::ResponseDeleteRange(_)) => {
                recorded.kind = RequestKind::Write;
                recorded.written.extend(change);
            }
            None => {}
        }
    }
    recorded
}

#[cfg(test)]
mod tests {
    use etcd_wire::{DeleteRangeResponse, ResponseOp};

    use super::*;

    #[test]
    fn deleting_a_missing_key_is_not_a_write() {
        let recorded = |deleted| {
            let response = Response::ResponseDeleteRange(DeleteRangeResponse { deleted });
            let done = TxnResponse {
                header: Some(ResponseHeader { revision: 7 }),
                succeeded: true,
                responses: vec![ResponseOp {
                    response: Some(response),
                }],
            };
            let recorded = of_transaction(0, vec![Some(KeyChange::deletion(b"k"))], &done);
            (recorded.kind, recorded.revision, recorded.written.len())
        };
        assert_eq!(recorded(0), (RequestKind::Read, Some(7), 0));
        assert_eq!(recorded(1), (RequestKind::Write, Some(7), 1));
    }
}
