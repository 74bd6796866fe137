//! JetStream requests. A stream's leader stores the stream's messages and serves all reads in this module.
//!
//! Only two kinds of rejection prove that nothing was stored. If there are no responders, the message was not
//! delivered. If a conditional publish is rejected because the subject's last sequence number is higher than expected,
//! no other leader could have accepted it either. Any other rejection may come from a former leader even though the
//! message also reached the new leader.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use keyquake_workloads::ClientErrorKind::{Aborted, MalformedResponse, Rejected};
use keyquake_workloads::{ClientError, Completion};
use serde::Deserialize;
use serde_json::{Value as Json, json};
use tokio::sync::OnceCell;

use super::connection::{Connection, Reply};
use crate::errors::{self, Effect};

/// The stream of the key-value bucket `kq`.
pub(crate) const BUCKET: &str = "KV_kq";
const BUCKET_SUBJECTS: &str = "$KV.kq";
/// The stream that stores the elements of lists.
const LISTS: &str = "kq";
const LIST_SUBJECTS: &str = "kq";

/// The header that makes a publish conditional on the last message of its subject.
const EXPECTED_LAST: &str = "Nats-Expected-Last-Subject-Sequence";

/// The server's error codes.
const NO_MESSAGE: u32 = 10_037;
const STREAM_EXISTS: u32 = 10_058;
const NO_STREAM: u32 = 10_059;
const WRONG_LAST_SEQUENCE: u32 = 10_071;
/// The codes for a cluster without a leader, a server that is not the leader, and an offline stream.
const UNAVAILABLE: [u32; 3] = [10_008, 10_009, 10_118];

/// The reason why a request failed.
#[derive(Debug)]
pub(super) struct Failure {
    error: ClientError,
    /// Whether it is certain that nothing was stored.
    is_definite: bool,
    /// The server's error code, or 0 if the failure did not come from the server.
    code: u32,
}

impl Failure {
    fn open(error: ClientError) -> Self {
        Failure {
            error,
            is_definite: false,
            code: 0,
        }
    }

    fn definite(error: ClientError) -> Self {
        Failure {
            is_definite: true,
            ..Failure::open(error)
        }
    }

    fn refused(error: ApiError) -> Self {
        let class = if UNAVAILABLE.contains(&error.err_code) {
            "unavailable"
        } else {
            "refused"
        };
        Failure {
            code: error.err_code,
            ..Failure::open(Rejected(class).with(error.description))
        }
    }

    pub(super) fn unsupported() -> Self {
        Failure::definite(ClientError::unsupported())
    }

    /// Marks the failure as definite, because the request was read-only.
    pub(super) fn without_effect(self) -> Self {
        Failure {
            is_definite: true,
            ..self
        }
    }

    pub(super) fn completion<A>(self, effect: Effect) -> Completion<A> {
        if self.is_definite {
            Completion::Fail(self.error)
        } else {
            errors::indeterminate(self.error, effect)
        }
    }
}

/// The response fields that this client uses, across all APIs.
#[derive(Debug, Deserialize)]
struct ApiResponse {
    error: Option<ApiError>,
    /// For a publish, the message's sequence number in the stream.
    seq: Option<u64>,
    message: Option<StoredMessage>,
}

#[derive(Debug, Deserialize)]
struct ApiError {
    #[serde(default)]
    err_code: u32,
    #[serde(default)]
    description: String,
}

#[derive(Debug, Deserialize)]
struct StoredMessage {
    seq: u64,
    /// The payload in base64. Omitted if it is empty.
    #[serde(default)]
    data: String,
}

/// A message and its sequence number in the stream.
#[derive(Debug)]
pub(super) struct Stored {
    pub(super) sequence: u64,
    pub(super) bytes: Vec<u8>,
}

/// The streams of a run.
pub(super) struct Streams {
    replicas: u8,
    created: OnceCell<()>,
}

impl Streams {
    /// Chooses the number of replicas for the streams. In a small cluster, every node holds a replica.
    pub(super) fn of_cluster(nodes: usize) -> Self {
        Streams {
            replicas: match nodes {
                0 | 1 => 1,
                2 => 2,
                3 | 4 => 3,
                _ => 5,
            },
            created: OnceCell::new(),
        }
    }

    /// Treats a missing stream as an empty result until a client of this run has created it. After that, a missing
    /// stream is a failure.
    pub(super) fn found<T: Default>(&self, found: Result<T, Failure>) -> Result<T, Failure> {
        match found {
            Err(failure) if failure.code == NO_STREAM && !self.created.initialized() => {
                Ok(T::default())
            }
            found => found,
        }
    }

    /// Creates the streams unless a client of this run already has. Creating an existing stream has no effect.
    pub(super) async fn make(&self, connection: &mut Connection) -> Result<(), Failure> {
        let created = self.created.get_or_try_init(|| self.make_all(connection));
        created.await.copied()
    }

    async fn make_all(&self, connection: &mut Connection) -> Result<(), Failure> {
        let bucket = self.make_one(connection, BUCKET, BUCKET_SUBJECTS, 1);
        bucket.await?;
        self.make_one(connection, LISTS, LIST_SUBJECTS, -1).await
    }

    /// Creates a stream that keeps `kept` messages per subject.
    async fn make_one(
        &self,
        connection: &mut Connection,
        name: &str,
        subjects: &str,
        kept: i64,
    ) -> Result<(), Failure> {
        let config = json!({
            "name": name,
            "subjects": [format!("{subjects}.>")],
            "storage": "file",
            "retention": "limits",
            "discard": "new",
            "max_msgs_per_subject": kept,
            "num_replicas": self.replicas,
        });
        match ask(connection, &format!("STREAM.CREATE.{name}"), &config).await {
            Err(failure) if failure.code != STREAM_EXISTS => {
                let cause = failure.error.text;
                let text = format!("failed to create the stream {name}: {cause}; nothing was sent");
                Err(Failure::definite(Aborted("no-stream").with(text)))
            }
            _ => Ok(()),
        }
    }
}

/// Returns the subject of a register.
pub(super) fn register(name: &str) -> String {
    format!("{BUCKET_SUBJECTS}.{name}")
}

/// Returns the subject of a list's elements.
pub(super) fn list(name: &str) -> String {
    format!("{LIST_SUBJECTS}.{name}")
}

/// Returns the stream that stores a subject.
pub(super) fn stream_of(subject: &str) -> &'static str {
    if subject.starts_with(BUCKET_SUBJECTS) {
        BUCKET
    } else {
        LISTS
    }
}

/// Publishes a message and returns its sequence number. If `expected` is set, it must be the sequence number of the
/// last message on the subject.
pub(super) async fn publish(
    connection: &mut Connection,
    subject: &str,
    expected: Option<u64>,
    payload: &[u8],
) -> Result<u64, Failure> {
    let longest = connection.max_payload();
    if payload.len() > longest {
        let bytes = payload.len();
        let text = format!(
            "the value has {bytes} bytes, but the server accepts at most {longest} (`max_payload`)"
        );
        return Err(Failure::definite(
            Aborted("too-large").with(format!("{text}; nothing was sent")),
        ));
    }
    let field = expected.map(|sequence| (EXPECTED_LAST, sequence));
    let response = request(connection, subject, field, payload).await?;
    match response {
        ApiResponse {
            error: Some(error), ..
        } => Err(refusal(error, expected)),
        ApiResponse {
            seq: Some(sequence),
            ..
        } if sequence > 0 => Ok(sequence),
        other => Err(Failure::open(
            MalformedResponse.with(format!("unexpected response {other:?}")),
        )),
    }
}

/// Classifies a rejection, which may come from either the stream's current leader or a former one.
fn refusal(error: ApiError, expected: Option<u64>) -> Failure {
    let last = error
        .description
        .rsplit(' ')
        .next()
        .and_then(|last| last.parse::<u64>().ok());
    let is_passed = error.err_code == WRONG_LAST_SEQUENCE && last > expected && expected.is_some();
    if is_passed {
        Failure::definite(Rejected("changed-meanwhile").with(error.description))
    } else {
        Failure::refused(error)
    }
}

/// Returns the last message on a register's subject.
pub(super) async fn last(
    connection: &mut Connection,
    subject: &str,
) -> Result<Option<Stored>, Failure> {
    get(connection, BUCKET, &json!({"last_by_subj": subject})).await
}

/// Returns all messages on a list's subject. They are fetched one by one until none is left. Messages are only ever
/// appended, so the result is the state of the list at the time of the last request. The server's message count is not
/// used, because it may come from a stale replica.
pub(super) async fn all(
    connection: &mut Connection,
    subject: &str,
) -> Result<Vec<Stored>, Failure> {
    let (mut found, mut next) = (Vec::new(), 1);
    loop {
        let query = json!({"seq": next, "next_by_subj": subject});
        let Some(message) = get(connection, LISTS, &query).await? else {
            return Ok(found);
        };
        next = message.sequence + 1;
        found.push(message);
    }
}

async fn get(
    connection: &mut Connection,
    stream: &str,
    query: &Json,
) -> Result<Option<Stored>, Failure> {
    let subject = format!("$JS.API.STREAM.MSG.GET.{stream}");
    let response = request(connection, &subject, None, query.to_string().as_bytes()).await?;
    match response {
        ApiResponse {
            message: Some(message),
            ..
        } => {
            let bytes = STANDARD.decode(&message.data);
            Ok(Some(Stored {
                sequence: message.seq,
                bytes: bytes.map_err(|error| unexpected(&error.to_string()))?,
            }))
        }
        ApiResponse {
            error: Some(error), ..
        } if error.err_code == NO_MESSAGE => Ok(None),
        ApiResponse {
            error: Some(error), ..
        } => Err(Failure::refused(error)),
        _ => Err(unexpected(
            "the response has neither a message nor an error",
        )),
    }
}

/// Calls a JetStream API that does not return a message. An error from the server is a failure.
async fn ask(
    connection: &mut Connection,
    call: &str,
    query: &Json,
) -> Result<ApiResponse, Failure> {
    let subject = format!("$JS.API.{call}");
    let response = request(connection, &subject, None, query.to_string().as_bytes()).await?;
    match response.error {
        Some(error) => Err(Failure::refused(error)),
        None => Ok(response),
    }
}

async fn request(
    connection: &mut Connection,
    subject: &str,
    field: Option<(&str, u64)>,
    payload: &[u8],
) -> Result<ApiResponse, Failure> {
    let reply = connection.request(subject, field, payload).await;
    match reply.map_err(Failure::open)? {
        Reply::NoResponders => Err(Failure::definite(
            Rejected("no-responders")
                .with("no server is subscribed to this subject; nothing was stored"),
        )),
        Reply::Payload(bytes) => {
            serde_json::from_slice(&bytes).map_err(|error| unexpected(&error.to_string()))
        }
    }
}

fn unexpected(what: &str) -> Failure {
    Failure::open(MalformedResponse.with(format!("invalid response: {what}")))
}

#[cfg(test)]
mod refusal_tests {
    use super::*;

    #[test]
    fn only_newer_message_makes_rejection_definite() {
        let is_definite = |err_code, description: &str, expected| {
            let description = description.to_owned();
            let error = ApiError {
                err_code,
                description,
            };
            refusal(error, expected).is_definite
        };
        assert!(is_definite(10_071, "wrong last sequence: 8", Some(7)));
        assert!(is_definite(10_071, "wrong last sequence: 8", Some(0)));
        // A rejection that reports a lower sequence number than expected may come from a former leader.
        assert!(!is_definite(10_071, "wrong last sequence: 6", Some(7)));
        assert!(!is_definite(10_071, "wrong last sequence: 0", Some(7)));
        // The conflicting message is still in flight and may never be stored, so this rejection is indeterminate.
        assert!(!is_definite(10_164, "wrong last sequence", Some(7)));
        assert!(!is_definite(10_077, "no space left on device", None));
        assert!(!is_definite(10_023, "insufficient resources: 8", Some(7)));
    }
}
