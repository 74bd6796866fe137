//! Decides whether a request that returned an error may have taken effect.
//!
//! etcd validates some requests before it proposes them, and validation errors are definite. Every other error leaves a
//! write indeterminate. That includes the error for an exceeded disk quota, which a node may also send after writing,
//! and `Unavailable`, which covers proposals that got no response.

use std::convert::Infallible;

use keyquake_workloads::ClientErrorKind::{Aborted, MalformedResponse, Rejected};
use keyquake_workloads::Completion;
use tonic::{Code, ConnectError, Status};

use crate::errors::{self, Effect};

/// The errors with which etcd rejects a request before proposing it, as status code, message prefix and error class.
const REFUSED: [(Code, &str, &str); 6] = [
    (
        Code::InvalidArgument,
        "etcdserver: key is not provided",
        "invalid-request",
    ),
    (
        Code::InvalidArgument,
        "etcdserver: too many operations in txn request",
        "invalid-request",
    ),
    (
        Code::InvalidArgument,
        "etcdserver: duplicate key given in txn request",
        "invalid-request",
    ),
    (
        Code::InvalidArgument,
        "etcdserver: request is too large",
        "too-large",
    ),
    (
        Code::ResourceExhausted,
        "grpc: received message larger than max",
        "too-large",
    ),
    (
        Code::ResourceExhausted,
        "etcdserver: too many requests",
        "overloaded",
    ),
];

pub(super) fn of_status(status: &Status, effect: Effect) -> Completion<Infallible> {
    // The connection broke while it was idle, and reconnecting for this request failed.
    if let Some(cause) = errors::causes(status).find(|cause| cause.is::<ConnectError>()) {
        return Completion::Fail(errors::not_connected(errors::connect_failed(cause)));
    }
    let text = format!("grpc {:?}: {}", status.code(), status.message());
    let is_refusal = |(code, beginning, _): &&(Code, &str, &str)| {
        *code == status.code() && status.message().starts_with(beginning)
    };
    if let Some((_, _, class)) = REFUSED.iter().find(is_refusal) {
        return Completion::Fail(Rejected(class).with(text));
    }
    errors::indeterminate(errors::status_kind(status, None).with(text), effect)
}

/// Returns the completion for a response that is invalid for the request.
pub(super) fn unexpected(detail: &str, effect: Effect) -> Completion<Infallible> {
    errors::indeterminate(MalformedResponse.with(detail), effect)
}

/// Returns the completion for a conflict with a write that happened after this client's read.
pub(super) fn conflict<A>(what: &str) -> Completion<A> {
    Completion::Fail(Aborted("conflict").with(format!(
        "another client changed {what} after it was read; nothing was written"
    )))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_open(status: &Status) -> bool {
        let read = of_status(status, Effect::None);
        assert!(matches!(read, Completion::Fail(_)), "a read: {read:?}");
        match of_status(status, Effect::Possible) {
            Completion::Info(error) => {
                assert!(error.text.ends_with(status.message()), "{error}");
                true
            }
            Completion::Fail(_) => false,
            other => panic!("{status}: {other:?}"),
        }
    }

    #[test]
    fn only_rejections_before_proposal_are_definite() {
        for (code, text) in [
            (Code::InvalidArgument, "etcdserver: request is too large"),
            (Code::ResourceExhausted, "etcdserver: too many requests"),
            (
                Code::ResourceExhausted,
                "grpc: received message larger than max (12583013 vs. 2097152)",
            ),
            (
                Code::InvalidArgument,
                "etcdserver: duplicate key given in txn request",
            ),
        ] {
            assert!(!is_open(&Status::new(code, text)), "{text}");
        }
        for (code, text) in [
            (Code::Unavailable, "etcdserver: request timed out"),
            (
                Code::Unavailable,
                "etcdserver: request timed out, possibly due to previous leader failure",
            ),
            (Code::Unavailable, "etcdserver: leader changed"),
            (Code::Unavailable, "etcdserver: no leader"),
            (Code::Unavailable, "etcdserver: server stopped"),
            (Code::FailedPrecondition, "etcdserver: not leader"),
            (
                Code::ResourceExhausted,
                "etcdserver: mvcc: database space exceeded",
            ),
            (Code::DataLoss, "etcdserver: corrupt cluster"),
            (Code::Unknown, "raft proposal dropped"),
            (Code::Cancelled, "etcdserver: request canceled"),
            (Code::DeadlineExceeded, "context deadline exceeded"),
            (Code::Internal, "h2 protocol error"),
            // Both the code and the message must match.
            (Code::Unavailable, "etcdserver: too many requests"),
            (Code::Unknown, "wrapped: etcdserver: request is too large"),
        ] {
            assert!(is_open(&Status::new(code, text)), "{text}");
        }
    }

    #[test]
    fn connect_error_is_definite_even_if_wrapped() {
        #[derive(Debug, thiserror::Error)]
        #[error("transport error")]
        struct Wrapped(#[source] ConnectError);

        let refused = || ConnectError("Connection refused (os error 111)".into());
        let wrapped = Wrapped(refused());
        for status in [
            Status::from_error(refused().into()),
            Status::from_error(wrapped.into()),
        ] {
            assert_eq!(status.code(), Code::Unavailable);
            let Completion::Fail(error) = of_status(&status, Effect::Possible) else {
                panic!("{status}");
            };
            assert!(error.text.contains("refused") && error.text.ends_with("nothing was sent"));
        }
    }
}
