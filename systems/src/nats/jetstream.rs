//! JetStream: messages that streams keep. A stream's leader stores them, and answers all reads here.
//!
//! Of refusals, only two say for certain that nothing was stored. Where no server takes a subject, the message went
//! nowhere. And a leader that has a newer message on the subject than the expected one has all that other leaders could
//! go by. Any other refusal may come from a former leader, while the message has reached the new one too.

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
const BUCKET: &str = "KV_kq";
const BUCKET_SUBJECTS: &str = "$KV.kq";
/// The stream with the elements of lists.
const LISTS: &str = "kq";
const LIST_SUBJECTS: &str = "kq";

/// The field of a publication that names the last message on its subject.
const EXPECTED_LAST: &str = "Nats-Expected-Last-Subject-Sequence";

/// Error codes of the server.
const NO_MESSAGE: u32 = 10_037;
const STREAM_EXISTS: u32 = 10_058;
const NO_STREAM: u32 = 10_059;
const WRONG_LAST_SEQUENCE: u32 = 10_071;

/// Why a request was not carried out.
#[derive(Debug)]
pub(super) struct Failure {
    error: ClientError,
    /// Whether certainly nothing was stored.
    is_definite: bool,
    /// The server's error code; 0 if the failure is not its answer.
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
        Failure {
            code: error.err_code,
            ..Failure::open(Rejected("refused").with(error.description))
        }
    }

    pub(super) fn unsupported() -> Self {
        Failure::definite(ClientError::unsupported())
    }

    /// The same, of a request that changes nothing.
    pub(super) fn without_effect(self) -> Self {
        Failure {
            is_definite: true,
            ..self
        }
    }

    pub(super) fn completion<A>(self, effect: Effect) -> Completion<A> {
        match self.is_definite {
            true => Completion::Fail(self.error),
            false => errors::indeterminate(self.error, effect),
        }
    }
}

/// The parts of all answers that matter here.
#[derive(Debug, Deserialize)]
struct Answer {
    error: Option<ApiError>,
    /// Of a publication: where the message stands in the stream.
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
    /// In base64; left out if there are no bytes.
    #[serde(default)]
    data: String,
}

/// A message with its place in the stream.
#[derive(Debug)]
pub(super) struct Stored {
    pub(super) sequence: u64,
    pub(super) bytes: Vec<u8>,
}

/// The streams of a run.
pub(super) struct Streams {
    replicas: u8,
    are_made: OnceCell<()>,
}

impl Streams {
    /// Streams with a replica on each node of a small cluster.
    pub(super) fn of_cluster(nodes: usize) -> Self {
        Streams {
            replicas: match nodes {
                0 | 1 => 1,
                2 => 2,
                3 | 4 => 3,
                _ => 5,
            },
            are_made: OnceCell::new(),
        }
    }

    /// What was found; nothing where the server has no such stream, as long as no client of this run has made it. After
    /// that its absence is a failure.
    pub(super) fn found<T: Default>(&self, found: Result<T, Failure>) -> Result<T, Failure> {
        match found {
            Err(failure) if failure.code == NO_STREAM && !self.are_made.initialized() => {
                Ok(T::default())
            }
            found => found,
        }
    }

    /// Makes the streams, unless a client of this run has. To make one that is there changes nothing.
    pub(super) async fn make(&self, connection: &mut Connection) -> Result<(), Failure> {
        let made = self.are_made.get_or_try_init(|| self.make_all(connection));
        made.await.copied()
    }

    async fn make_all(&self, connection: &mut Connection) -> Result<(), Failure> {
        let bucket = self.make_one(connection, BUCKET, BUCKET_SUBJECTS, 1);
        bucket.await?;
        self.make_one(connection, LISTS, LIST_SUBJECTS, -1).await
    }

    /// Makes a stream that keeps so many messages on each subject.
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
                let text =
                    format!("the stream {name} could not be made: {cause}; nothing was sent");
                Err(Failure::definite(Aborted("no-stream").with(text)))
            }
            _ => Ok(()),
        }
    }
}

/// The subject of a register.
pub(super) fn register(name: &str) -> String {
    format!("{BUCKET_SUBJECTS}.{name}")
}

/// The subject of a list's elements.
pub(super) fn list(name: &str) -> String {
    format!("{LIST_SUBJECTS}.{name}")
}

/// Stores a message. With `expected`, only if that is the sequence of the last message on the subject.
pub(super) async fn publish(
    connection: &mut Connection,
    subject: &str,
    expected: Option<u64>,
    payload: &[u8],
) -> Result<(), Failure> {
    let longest = connection.max_payload();
    if payload.len() > longest {
        let bytes = payload.len();
        let text =
            format!("the value has {bytes} bytes, and the server takes {longest} (`max_payload`)");
        return Err(Failure::definite(
            Aborted("too-large").with(format!("{text}; nothing was sent")),
        ));
    }
    let field = expected.map(|sequence| (EXPECTED_LAST, sequence));
    let answer = request(connection, subject, field, payload).await?;
    match answer {
        Answer {
            error: Some(error), ..
        } => Err(refusal(error, expected)),
        Answer {
            seq: Some(sequence),
            ..
        } if sequence > 0 => Ok(()),
        other => Err(Failure::open(
            MalformedResponse.with(format!("the answer was {other:?}")),
        )),
    }
}

/// A refusal by the leader of a stream, or by a former one.
fn refusal(error: ApiError, expected: Option<u64>) -> Failure {
    let last = error.description.rsplit(' ').next();
    let last = last.and_then(|last| last.parse::<u64>().ok());
    let is_passed = error.err_code == WRONG_LAST_SEQUENCE && last > expected && expected.is_some();
    match is_passed {
        true => Failure::definite(Rejected("changed-meanwhile").with(error.description)),
        false => Failure::refused(error),
    }
}

/// The last message on the subject of a register.
pub(super) async fn last(
    connection: &mut Connection,
    subject: &str,
) -> Result<Option<Stored>, Failure> {
    get(connection, BUCKET, &json!({"last_by_subj": subject})).await
}

/// All messages on the subject of a list. They only become more, so those that were there at the last look are a state of
/// the list. (The server also gives their number, but then any replica may answer.)
pub(super) async fn all(
    connection: &mut Connection,
    subject: &str,
) -> Result<Vec<Vec<u8>>, Failure> {
    let (mut found, mut next) = (Vec::new(), 1);
    loop {
        let query = json!({"seq": next, "next_by_subj": subject});
        let Some(message) = get(connection, LISTS, &query).await? else {
            return Ok(found);
        };
        next = message.sequence + 1;
        found.push(message.bytes);
    }
}

async fn get(
    connection: &mut Connection,
    stream: &str,
    query: &Json,
) -> Result<Option<Stored>, Failure> {
    let subject = format!("$JS.API.STREAM.MSG.GET.{stream}");
    let answer = request(connection, &subject, None, query.to_string().as_bytes()).await?;
    match answer {
        Answer {
            message: Some(message),
            ..
        } => {
            let bytes = STANDARD.decode(&message.data);
            Ok(Some(Stored {
                sequence: message.seq,
                bytes: bytes.map_err(|error| unexpected(&error.to_string()))?,
            }))
        }
        Answer {
            error: Some(error), ..
        } if error.err_code == NO_MESSAGE => Ok(None),
        Answer {
            error: Some(error), ..
        } => Err(Failure::refused(error)),
        _ => Err(unexpected("neither a message nor an error")),
    }
}

/// Asks for something that is no message. An error of the server is a failure.
async fn ask(connection: &mut Connection, call: &str, query: &Json) -> Result<Answer, Failure> {
    let subject = format!("$JS.API.{call}");
    let answer = request(connection, &subject, None, query.to_string().as_bytes()).await?;
    match answer.error {
        Some(error) => Err(Failure::refused(error)),
        None => Ok(answer),
    }
}

async fn request(
    connection: &mut Connection,
    subject: &str,
    field: Option<(&str, u64)>,
    payload: &[u8],
) -> Result<Answer, Failure> {
    let reply = connection.request(subject, field, payload).await;
    match reply.map_err(Failure::open)? {
        Reply::NoResponders => Err(Failure::definite(
            Rejected("no-responders").with("no server takes this subject; nothing was stored"),
        )),
        Reply::Payload(bytes) => {
            serde_json::from_slice(&bytes).map_err(|error| unexpected(&error.to_string()))
        }
    }
}

fn unexpected(what: &str) -> Failure {
    Failure::open(MalformedResponse.with(format!("the answer can't be understood: {what}")))
}

#[cfg(test)]
mod refusal_tests {
    use super::*;

    #[test]
    fn only_a_newer_message_proves_that_nothing_was_stored() {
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
        // A leader of the past has an older one.
        assert!(!is_definite(10_071, "wrong last sequence: 6", Some(7)));
        assert!(!is_definite(10_071, "wrong last sequence: 0", Some(7)));
        // Another message is on its way, and may never be stored.
        assert!(!is_definite(10_164, "wrong last sequence", Some(7)));
        assert!(!is_definite(10_077, "no space left on device", None));
        assert!(!is_definite(10_023, "insufficient resources: 8", Some(7)));
    }
}
