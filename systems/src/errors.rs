//! Decides whether an operation that returned an error may have taken effect.
//!
//! Errors are matched against a table of substrings, because the store wraps its errors and adds context. If a
//! message matches both an indeterminate and a definite row, the indeterminate one wins. A message that matches no
//! row is indeterminate too (`info`).
//!
//! A read-only operation has no effect, so any of its errors is `fail`, including a broken connection. A timeout is
//! always `info` and is produced by the client loop.

use std::error::Error;
use std::fmt::Write;
use std::io;
use std::iter::successors;
use std::time::Duration;

use elle_rs::history::{Action, Step};
use keyquake_record::UNSUPPORTED_CLASS;
use keyquake_workloads::ClientErrorKind::{
    ConnectFailed, ConnectionLost, ConnectionRefused, MalformedResponse, Rejected, Timeout,
    Transport,
};
use keyquake_workloads::{ClientError, ClientErrorKind, Completion, ObjectAction};
use redis_protocol::resp2::types::BytesFrame;
use tonic::{Code, Status};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    None,
    Possible,
}

impl Effect {
    pub fn of(action: &Action) -> Effect {
        match action {
            Action::Read { .. } => Effect::None,
            Action::Write { .. } | Action::Swap { .. } | Action::Cas { .. } => Effect::Possible,
            Action::Txn { steps } => Effect::of_steps(steps),
        }
    }

    pub fn of_object(action: &ObjectAction) -> Effect {
        if action.changes() {
            Effect::Possible
        } else {
            Effect::None
        }
    }

    pub fn of_steps(steps: &[Step]) -> Effect {
        if steps.iter().any(|step| matches!(step, Step::Append { .. })) {
            Effect::Possible
        } else {
            Effect::None
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Certainty {
    /// The write definitely had no effect and never will.
    Definite,
    /// The write may have taken effect, or may still do so.
    Indeterminate,
}

#[derive(Clone, Copy, Debug)]
pub struct ErrorRow {
    /// The substring to match, in lowercase.
    pub text: &'static str,
    /// The error class that appears in histories and reports.
    pub class: &'static str,
    pub certainty: Certainty,
}

const fn open(text: &'static str, class: &'static str) -> ErrorRow {
    ErrorRow {
        text,
        class,
        certainty: Certainty::Indeterminate,
    }
}

const fn definite(text: &'static str, class: &'static str) -> ErrorRow {
    ErrorRow {
        text,
        class,
        certainty: Certainty::Definite,
    }
}

/// The known errors. The first matching row wins, and indeterminate rows come first.
pub const TABLE: &[ErrorRow] = &[
    // The write was proposed to Raft, and it is unknown whether it was committed.
    open("leadership lost", "leadership-lost"),
    open("leadership transfer in progress", "leadership-transfer"),
    open("raft engine is closed", "engine-closed"),
    open("leader proxy circuit open", "circuit-open"),
    open("txn already committed", "already-committed"),
    open(
        "secondary commit failed after primary commit",
        "half-committed",
    ),
    open("after ambiguous dispatch", "ambiguous-dispatch"),
    open("retry limit exceeded", "retry-limit"),
    // These errors are definite only if the node returns them before it proposes the entry. A client can't distinguish
    // that case from a forwarded request, where the error may come after the proposal.
    open("leader not found", "no-leader"),
    open("not leader", "not-leader"),
    open("notleader", "not-leader"),
    open("leader redis address unknown", "no-leader"),
    open(
        "exec read fence spans multiple shard leaders",
        "split-leaders",
    ),
    // This is indeterminate too, because for a forwarded request the overloaded node may be the leader.
    open("busy server overloaded", "overloaded"),
    // Timeouts and connection errors.
    open("deadline exceeded", "deadline"),
    open("context canceled", "canceled"),
    open("connection reset", "connection"),
    open("broken pipe", "connection"),
    open("transport is closing", "connection"),
    open("transport error", "connection"),
    // A follower could not reach the leader, but its client library may already have sent the command over a
    // connection that then broke.
    open("dial tcp", "connection"),
    open("propose 0x", "propose-rejected"),
    open("raced a rotatedek", "cutover-race"),
    open("fsm-requested apply halt", "apply-halt"),
    // The attempt was abandoned or blocked before it could commit. However, the store retries a request internally
    // after a lost response, even a forwarded request, and reports only the last attempt. An earlier attempt may have
    // taken effect.
    open("write conflict", "write-conflict"),
    open("txn locked", "txn-locked"),
    open("txn already aborted", "txn-aborted"),
    open("refusing to issue persistence timestamp", "clock-ceiling"),
    open("route ownership shifted", "route-shifted"),
    open("observed catalog version evicted", "route-shifted"),
    open("envelope cutover in progress", "cutover-barrier"),
    open("writer not yet registered", "writer-barrier"),
    open("startup rotation has not completed", "rotation-barrier"),
    open("read timestamp has been compacted", "compacted"),
    open("wrongtype", "wrong-type"),
    // An earlier attempt may have succeeded and incremented the counter to its maximum.
    open("would overflow", "overflow"),
    // The request itself is invalid, so every attempt is rejected before it has any effect.
    definite("value too large", "invalid-request"),
    definite("invalid request", "invalid-request"),
    definite("raw get with explicit group", "invalid-request"),
    definite("unsupported command", UNSUPPORTED_CLASS),
    definite("unknown command", UNSUPPORTED_CLASS),
    definite("wrong number of arguments", "invalid-request"),
    definite("exec without multi", "invalid-request"),
    definite("multi calls can not be nested", "invalid-request"),
    // Redis errors from a replica and from a node that is loading its data.
    definite("can't write against a read only replica", "read-only"),
    definite("redis is loading the dataset", "loading"),
    // Admin calls that are rejected by a check before the proposal.
    definite("proposer is not configured on this node", "not-configured"),
    definite("cluster not bootstrapped", "not-bootstrapped"),
    definite("sidecar file is missing", "no-sidecar"),
    definite("sidecar path is not configured", "no-sidecar"),
    definite("capability check refused cutover", "not-capable"),
    definite("requires exactly one shard group", "several-groups"),
    definite("verifyleader failed", "not-verified"),
    definite("verifyleader canceled", "not-verified"),
    definite("verifyleader deadline", "not-verified"),
];

pub fn classify(text: &str) -> Option<&'static ErrorRow> {
    let text = text.to_lowercase();
    TABLE.iter().find(|row| text.contains(row.text))
}

/// The connect timeout. A node that takes longer is considered unreachable. No operation was sent, so this is a
/// definite failure, and it is detected before the operation's own timeout expires.
pub(super) const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

/// Returns the error for a failed attempt to connect.
pub(super) fn connect_failed(error: &(dyn Error + 'static)) -> ClientError {
    let mut io_errors = causes(error).filter_map(|cause| cause.downcast_ref::<io::Error>());
    let is_refused = io_errors.any(|error| error.kind() == io::ErrorKind::ConnectionRefused);
    let kind = if is_refused {
        ConnectionRefused
    } else {
        ConnectFailed
    };
    kind.with(chain(error))
}

pub(super) fn connect_timed_out() -> ClientError {
    ConnectFailed.with(format!("no connection within {CONNECT_TIMEOUT:?}"))
}

pub(super) fn connection_lost(error: &(dyn Error + 'static)) -> ClientError {
    ConnectionLost.with(chain(error))
}

/// Converts a connection error into the error for the operation, which was never sent.
pub(super) fn not_connected(error: ClientError) -> ClientError {
    let kind = match error.kind {
        ConnectionRefused => ConnectionRefused,
        _ => ConnectFailed,
    };
    kind.with(format!("{}; nothing was sent", error.text))
}

/// Runs a request with a timeout.
pub(super) async fn within<T>(
    timeout: Duration,
    request: impl Future<Output = Result<T, ClientError>>,
) -> Result<T, ClientError> {
    let response = tokio::time::timeout(timeout, request).await;
    response.unwrap_or_else(|_| Err(Timeout.with(format!("no response within {timeout:?}"))))
}

/// Returns the kind of a gRPC error. If `class` is `None`, the class is derived from the status code.
pub(super) fn status_kind(status: &Status, class: Option<&'static str>) -> ClientErrorKind {
    let class = class.unwrap_or(match status.code() {
        Code::DeadlineExceeded => "deadline",
        Code::Cancelled => "canceled",
        Code::Unavailable => "unavailable",
        _ => "unknown",
    });
    // Only transport errors have a `source`. A status that the server sent has none.
    match status.source() {
        Some(_) => Transport(class),
        None => Rejected(class),
    }
}

pub(super) fn of_status<A>(status: &Status, effect: Effect) -> Completion<A> {
    let mut text = format!("grpc {:?}: {}", status.code(), status.message());
    if let Some(source) = status.source() {
        let _ = write!(text, ": {}", chain(source));
    }
    // The status code is ambiguous, because the transport also produces status codes, even after the entry was
    // proposed. Only the store's message can prove that a write had no effect.
    let row = classify(status.message());
    let kind = status_kind(status, row.map(|row| row.class));
    by_row(row, kind.with(text), effect)
}

/// Returns the completion for an error that the server sent instead of a reply.
pub(super) fn of_reply<A>(text: &str, effect: Effect) -> Completion<A> {
    let row = classify(text);
    let kind = Rejected(row.map_or("unknown", |row| row.class));
    by_row(row, kind.with(text), effect)
}

/// Returns the completion for a rejected MULTI, whose steps then ran outside a transaction.
pub(super) fn outside_transaction<A>(text: &str, effect: Effect) -> Completion<A> {
    indeterminate(Rejected("no-transaction").with(text), effect)
}

/// Returns the completion for a transaction that EXEC discarded because a step was rejected while being queued.
pub(super) fn aborted<A>(cause: &str) -> Completion<A> {
    Completion::Fail(Rejected("exec-abort").with(cause))
}

/// Returns the outcome of a command whose reply has an unexpected type.
pub(super) fn unexpected<A>(reply: &BytesFrame, effect: Effect) -> Completion<A> {
    // Any command can fail, even inside a transaction, so an error reply is not a malformed response.
    let kind = if has_error(reply) {
        Rejected("unexpected")
    } else {
        MalformedResponse
    };
    indeterminate(kind.with(format!("unexpected reply {reply:?}")), effect)
}

fn has_error(reply: &BytesFrame) -> bool {
    match reply {
        BytesFrame::Error(_) => true,
        BytesFrame::Array(parts) => parts.iter().any(has_error),
        _ => false,
    }
}

/// Returns an error followed by its sources.
pub(super) fn causes<'a>(
    error: &'a (dyn Error + 'static),
) -> impl Iterator<Item = &'a (dyn Error + 'static)> {
    successors(Some(error), |&error| error.source())
}

/// Formats an error and its sources on one line.
pub(super) fn chain(error: &(dyn Error + 'static)) -> String {
    let texts: Vec<String> = causes(error).map(ToString::to_string).collect();
    texts.join(": ")
}

/// Returns the completion for an error after which a write may or may not have taken effect.
pub(super) fn indeterminate<A>(error: ClientError, effect: Effect) -> Completion<A> {
    match effect {
        Effect::None => Completion::Fail(error),
        Effect::Possible => Completion::Info(error),
    }
}

fn by_row<A>(row: Option<&ErrorRow>, error: ClientError, effect: Effect) -> Completion<A> {
    match row.map(|row| row.certainty) {
        Some(Certainty::Definite) => Completion::Fail(error),
        Some(Certainty::Indeterminate) | None => indeterminate(error, effect),
    }
}

#[cfg(test)]
mod tests {
    use elle_rs::history::Action;

    use super::Certainty::{Definite, Indeterminate};
    use super::*;

    const SEEN: &[(&str, &str, Certainty)] = &[
        (
            "etcd raft engine leadership lost",
            "leadership-lost",
            Indeterminate,
        ),
        (
            "NOTLEADER leadership transfer in progress",
            "leadership-transfer",
            Indeterminate,
        ),
        (
            "propose: etcd raft engine is closed",
            "engine-closed",
            Indeterminate,
        ),
        ("leader proxy circuit open", "circuit-open", Indeterminate),
        ("txn already committed", "already-committed", Indeterminate),
        (
            "txn secondary commit failed after primary commit",
            "half-committed",
            Indeterminate,
        ),
        (
            "ERR EXEC read fence route changed after ambiguous dispatch",
            "ambiguous-dispatch",
            Indeterminate,
        ),
        (
            "ERR redis txn retry limit exceeded",
            "retry-limit",
            Indeterminate,
        ),
        ("leader not found", "no-leader", Indeterminate),
        (
            "etcd raft engine is not leader",
            "not-leader",
            Indeterminate,
        ),
        ("NOTLEADER x", "not-leader", Indeterminate),
        (
            "ERR leader redis address unknown for raft address 127.0.0.1:1",
            "no-leader",
            Indeterminate,
        ),
        (
            "ERR EXEC read fence spans multiple shard leaders",
            "split-leaders",
            Indeterminate,
        ),
        ("BUSY server overloaded", "overloaded", Indeterminate),
        ("context deadline exceeded", "deadline", Indeterminate),
        ("rpc error: context canceled", "canceled", Indeterminate),
        (
            "read tcp: connection reset by peer",
            "connection",
            Indeterminate,
        ),
        ("write: broken pipe", "connection", Indeterminate),
        (
            "rpc error: code = Unavailable desc = transport error",
            "connection",
            Indeterminate,
        ),
        (
            "dial tcp 127.0.0.1:20052: connect: connection refused",
            "connection",
            Indeterminate,
        ),
        ("transport is closing", "connection", Indeterminate),
        (
            "encryption: propose 0x05 rejected by raft engine",
            "propose-rejected",
            Indeterminate,
        ),
        (
            "cutover proposal raced a RotateDEK",
            "cutover-race",
            Indeterminate,
        ),
        ("FSM-requested apply halt", "apply-halt", Indeterminate),
        ("write conflict on key", "write-conflict", Indeterminate),
        ("txn locked by 7", "txn-locked", Indeterminate),
        ("txn already aborted", "txn-aborted", Indeterminate),
        (
            "hlc: physical ceiling exhausted; refusing to issue persistence timestamp",
            "clock-ceiling",
            Indeterminate,
        ),
        (
            "composed-1: route ownership shifted",
            "route-shifted",
            Indeterminate,
        ),
        (
            "composed-1: observed catalog version evicted",
            "route-shifted",
            Indeterminate,
        ),
        (
            "raft engine: envelope cutover in progress",
            "cutover-barrier",
            Indeterminate,
        ),
        (
            "store: storage envelope active but writer not yet registered",
            "writer-barrier",
            Indeterminate,
        ),
        (
            "startup rotation has not completed",
            "rotation-barrier",
            Indeterminate,
        ),
        (
            "read timestamp has been compacted",
            "compacted",
            Indeterminate,
        ),
        ("value too large", "invalid-request", Definite),
        ("invalid request", "invalid-request", Definite),
        (
            "raw get with explicit group requires a group-aware store",
            "invalid-request",
            Definite,
        ),
        ("ERR unsupported command 'WATCH'", "unsupported", Definite),
        ("ERR unknown command 'XADD'", "unsupported", Definite),
        (
            "ERR wrong number of arguments for 'get' command",
            "invalid-request",
            Definite,
        ),
        (
            "ERR increment or decrement would overflow",
            "overflow",
            Indeterminate,
        ),
        (
            "WRONGTYPE Operation against a key holding the wrong kind of value",
            "wrong-type",
            Indeterminate,
        ),
        ("ERR EXEC without MULTI", "invalid-request", Definite),
        (
            "ERR MULTI calls can not be nested",
            "invalid-request",
            Definite,
        ),
        (
            "READONLY You can't write against a read only replica.",
            "read-only",
            Definite,
        ),
        (
            "LOADING Redis is loading the dataset in memory",
            "loading",
            Definite,
        ),
        (
            "encryption: proposer is not configured on this node",
            "not-configured",
            Definite,
        ),
        (
            "cluster not bootstrapped (Active.Storage == 0)",
            "not-bootstrapped",
            Definite,
        ),
        (
            "encryption: sidecar file is missing",
            "no-sidecar",
            Definite,
        ),
        (
            "encryption: sidecar path is not configured on this node",
            "no-sidecar",
            Definite,
        ),
        (
            "encryption: capability check refused cutover (unreachable member full_node_id=1)",
            "not-capable",
            Definite,
        ),
        (
            "raft envelope cutover requires exactly one shard group",
            "several-groups",
            Definite,
        ),
        (
            "VerifyLeader failed, refusing to act on stale-leader state",
            "not-verified",
            Definite,
        ),
        ("VerifyLeader canceled", "not-verified", Definite),
        ("VerifyLeader deadline", "not-verified", Definite),
    ];

    #[test]
    fn every_row_matches_exactly_one_sample() {
        for (text, class, certainty) in SEEN {
            let row = classify(text).unwrap_or_else(|| panic!("no row for {text}"));
            assert_eq!((row.class, row.certainty), (*class, *certainty), "{text}");
        }
        assert_eq!(SEEN.len(), TABLE.len(), "every row needs a sample");
        for row in TABLE {
            let lines = SEEN
                .iter()
                .filter(|(text, ..)| classify(text).is_some_and(|found| found.text == row.text));
            assert_eq!(lines.count(), 1, "samples for the row {:?}", row.text);
            assert_eq!(row.text, row.text.to_lowercase());
        }
    }

    #[test]
    fn errors_after_internal_retries_are_indeterminate() {
        for text in [
            "write conflict",
            "txn locked",
            "txn already aborted",
            "hlc: logical ceiling exhausted; refusing to issue persistence timestamp",
            "composed-1: route ownership shifted",
            "raft engine: envelope cutover in progress",
            "store: storage envelope active but writer not yet registered",
            "startup rotation has not completed",
        ] {
            let reply = format!("ERR {text}");
            let status = Status::unknown(text);
            let of = |effect| -> [Completion; 2] {
                [of_status(&status, effect), of_reply(&reply, effect)]
            };
            for outcome in of(Effect::Possible) {
                assert!(matches!(outcome, Completion::Info(_)), "{outcome:?}");
            }
            for outcome in of(Effect::None) {
                assert!(matches!(outcome, Completion::Fail(_)), "{outcome:?}");
            }
        }
    }

    #[test]
    fn indeterminate_row_wins_over_definite() {
        let row = classify("invalid request: after retry: leadership lost").unwrap();
        assert_eq!(row.certainty, Indeterminate);
        let first_definite = TABLE.iter().position(|row| row.certainty == Definite);
        let last_open = TABLE.iter().rposition(|row| row.certainty == Indeterminate);
        assert!(last_open < first_definite);
    }

    #[test]
    fn unknown_error_is_info_for_writes_and_fail_for_reads() {
        for status in [
            Status::unknown("something new"),
            Status::internal("h2 protocol error"),
            Status::unavailable("tcp connect error"),
            Status::deadline_exceeded("timeout"),
            Status::cancelled("gone"),
            Status::failed_precondition("not leader"),
        ] {
            assert!(
                matches!(
                    of_status(&status, Effect::Possible),
                    Completion::<Action>::Info(_)
                ),
                "{status}"
            );
            assert!(
                matches!(
                    of_status(&status, Effect::None),
                    Completion::<Action>::Fail(_)
                ),
                "{status}"
            );
        }
        let form = Status::unknown("invalid request");
        assert!(matches!(
            of_status::<Action>(&form, Effect::Possible),
            Completion::Fail(_)
        ));
        let outcome: Completion = of_status(&Status::unknown("x"), Effect::Possible);
        let Completion::Info(error) = outcome else {
            panic!("a write with an unknown error is info");
        };
        assert_eq!(error.to_string(), "unknown: grpc Unknown: x");
    }
}
