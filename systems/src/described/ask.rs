//! Sends the queries that a store file defines to a node, and evaluates the responses.

use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use keyquake_cluster::NodeSpec;
use keyquake_workloads::ClientError;
use keyquake_workloads::ClientErrorKind::{Rejected, Unsupported};
use redis_protocol::resp2::types::BytesFrame;
use serde_json::Value as Json;
use tokio::sync::oneshot;

use super::command;
use super::file::{NodeQuery, Pairs, StoreFile};
use super::text::{Names, fill};
use crate::resp::{Command, Connection};
use crate::{addresses, errors, http};

/// The minimum timeout for a command, which has to start a process before it can contact the node.
const COMMAND_TIMEOUT_MIN: Duration = Duration::from_secs(1);

/// Sends a query and returns the response as JSON. An HTTP response that is not valid JSON becomes a string.
pub(super) async fn ask(
    query: &NodeQuery,
    file: &StoreFile,
    first_port: &str,
    node: &NodeSpec,
    names: &Names,
    within: Duration,
) -> Result<Json, ClientError> {
    ask_notifying(query, file, first_port, node, names, within, None).await
}

/// Like [`ask`], but notifies the caller by dropping `sending` once the request has been written to the connection or
/// has failed.
pub(super) async fn ask_notifying(
    query: &NodeQuery,
    file: &StoreFile,
    first_port: &str,
    node: &NodeSpec,
    names: &Names,
    within: Duration,
    sending: Option<oneshot::Sender<()>>,
) -> Result<Json, ClientError> {
    if let Some(argv) = &query.command {
        let argv = argv
            .iter()
            .map(|arg| filled(arg, names))
            .collect::<Result<Vec<_>, _>>()?;
        // Signal now that the query was sent. This is safe, because the process starts before this function first
        // yields.
        drop(sending);
        let output = command::run(&argv, file.working_dir(), within.max(COMMAND_TIMEOUT_MIN))
            .await
            .map_err(|error| Rejected("unknown").with(error))?;
        return Ok(parse_output(&output));
    }
    let pending = async {
        match (&query.url, &query.redis) {
            (Some(url), _) => {
                let headers = headers(file, names);
                over_http(&filled(url, names)?, headers, query, names, within, sending).await
            }
            (None, Some(args)) => {
                let port = query.port.as_deref().unwrap_or(first_port);
                over_redis(addresses::of(node, port), args, sending).await
            }
            (None, None) => Err(Unsupported.with("the request has neither `url` nor `redis`")),
        }
    };
    errors::within(within, pending).await
}

/// Parses the output of a command. Anything but a JSON object or array becomes an array of lines, so that a pointer
/// can select a line.
fn parse_output(output: &str) -> Json {
    match serde_json::from_str::<Json>(output) {
        Ok(parsed @ (Json::Object(_) | Json::Array(_))) => parsed,
        _ => Json::Array(output.lines().map(|line| Json::from(line.trim())).collect()),
    }
}

/// Fills in a template. Its placeholders were validated when the store file was read.
fn filled(text: &str, names: &Names) -> Result<String, ClientError> {
    fill(text, names).map_err(|name| Unsupported.with(format!("unknown placeholder {{{name}}}")))
}

/// Returns the file's HTTP headers, without those that use a placeholder that `[[init]]` has not defined yet.
pub(super) fn headers(file: &StoreFile, names: &Names) -> Vec<(String, String)> {
    file.headers
        .iter()
        .filter_map(|(name, value)| Some((name.clone(), fill(value, names).ok()?)))
        .collect()
}

async fn over_http(
    url: &str,
    headers: Vec<(String, String)>,
    query: &NodeQuery,
    names: &Names,
    within: Duration,
    sending: Option<oneshot::Sender<()>>,
) -> Result<Json, ClientError> {
    let client = http::client(within);
    let request = match &query.send {
        Some(text) => client.post(url).body(body(filled(text, names)?, sending)),
        None => client.get(url).body(body(String::new(), sending)),
    };
    let response = http::with_headers(request, &headers)
        .send()
        .await
        .map_err(http::error)?;
    let status = response.status();
    let text = response.text().await.map_err(http::error)?;
    if !status.is_success() {
        return Err(
            Rejected("unknown").with(format!("the node responded with {status}: {}", text.trim()))
        );
    }
    Ok(serde_json::from_str(&text).unwrap_or(Json::String(text)))
}

/// Returns a request body that owns `sending`. reqwest has no hook for when a request has been sent, but it drops a
/// streamed body when it writes the request. `map_err` is used because it preserves the content length.
fn body(text: String, sending: Option<oneshot::Sender<()>>) -> reqwest::Body {
    let Some(sending) = sending else {
        return text.into();
    };
    reqwest::Body::wrap(Full::new(Bytes::from(text)).map_err(move |error| {
        let _ = &sending;
        error
    }))
}

async fn over_redis(
    address: SocketAddr,
    args: &[String],
    sending: Option<oneshot::Sender<()>>,
) -> Result<Json, ClientError> {
    let command = args.iter().fold(Command::default(), Command::arg);
    let mut connection = Connection::open(address).await?;
    // It is safe to signal before sending. The command is written during this same poll, so the task that waits for the
    // signal cannot run first.
    drop(sending);
    json(&connection.command(command).await?)
}

fn json(reply: &BytesFrame) -> Result<Json, ClientError> {
    let text = |bytes: &[u8]| Json::String(String::from_utf8_lossy(bytes).into_owned());
    Ok(match reply {
        BytesFrame::SimpleString(bytes) | BytesFrame::BulkString(bytes) => text(bytes),
        BytesFrame::Error(error) => return Err(Rejected("unknown").with(error.to_string())),
        BytesFrame::Integer(number) => Json::from(*number),
        BytesFrame::Array(parts) => Json::Array(parts.iter().map(json).collect::<Result<_, _>>()?),
        BytesFrame::Null => Json::Null,
    })
}

/// Returns true if the response satisfies all of these equality conditions from the store file.
pub(super) fn all_same(pairs: &Pairs, response: &Json, names: &Names) -> bool {
    mismatch(pairs, response, names).is_none()
}

/// Describes the first equality condition that the response does not satisfy.
pub(super) fn mismatch(pairs: &Pairs, response: &Json, names: &Names) -> Option<String> {
    pairs.iter().find_map(|(left, right)| {
        let values = [left, right].map(|text| side(text, response, names));
        if values[0].is_some() && values[0] == values[1] {
            return None;
        }
        let [one, other] = values
            .map(|value| value.map_or_else(|| "no value".to_owned(), |value| format!("`{value}`")));
        Some(format!("{left:?} = {right:?} compares {one} with {other}"))
    })
}

/// Evaluates one side of an equality condition. A side is either a JSON pointer into the response or a template.
fn side(text: &str, response: &Json, names: &Names) -> Option<String> {
    let filled = fill(text, names).ok()?;
    if text.starts_with('/') {
        part(response, &filled)
    } else {
        Some(filled)
    }
}

/// Returns the text at the JSON pointer `pointer` in a response. To select an array element, a pointer segment may also
/// be a substring that occurs in exactly one element.
pub(super) fn part(response: &Json, pointer: &str) -> Option<String> {
    let mut parts = pointer.split('/').skip(1);
    let found = parts.try_fold(response, |value, part| match value {
        Json::Array(entries) if part.parse::<usize>().is_err() => {
            let mut found = entries.iter().filter(|entry| has_text(entry, part));
            found.next().filter(|_| found.next().is_none())
        }
        value => value.pointer(&format!("/{part}")),
    });
    match found? {
        Json::String(text) => Some(text.clone()),
        Json::Null => None,
        other => Some(other.to_string()),
    }
}

fn has_text(value: &Json, text: &str) -> bool {
    match value {
        Json::String(value) => value.contains(text),
        Json::Array(values) => values.iter().any(|value| has_text(value, text)),
        Json::Object(fields) => fields.values().any(|value| has_text(value, text)),
        _ => false,
    }
}

/// Returns the number at the JSON pointer `pointer` in a response. The number may be encoded as a string.
pub(super) fn number(response: &Json, pointer: &str, names: &Names) -> Option<u64> {
    part(response, &fill(pointer, names).ok()?)?.parse().ok()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn selects_array_element_by_substring() {
        let member = |id, port| json!({"ID": id, "peerURLs": [format!("http://127.0.0.1:{port}")]});
        let response = json!({"members": [member(7, 2380), member(8, 2381)]});
        let found = |pointer| part(&response, pointer);
        assert_eq!(found("/members/127.0.0.1:2381/ID").as_deref(), Some("8"));
        assert_eq!(found("/members/0/ID").as_deref(), Some("7"));
        assert_eq!(
            (found("/members/127.0.0.1/ID"), found("/members/2382/ID")),
            (None, None)
        );
    }

    #[tokio::test]
    async fn notifies_after_the_request_and_before_the_response() {
        use tokio::io::AsyncReadExt;

        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}/", listener.local_addr().unwrap());
        let (sending, written) = oneshot::channel();
        let request = http::client(Duration::from_secs(60)).post(url);
        let request = request.body(body("{}".to_owned(), Some(sending)));
        tokio::select! {
            response = request.send() => panic!("nothing responds, but got {response:?}"),
            _ = written => {}
        }
        // The request has been cancelled, so the server receives only what was already written.
        let (mut stream, _) = listener.accept().await.unwrap();
        let mut bytes = [0; 1024];
        let length = stream.read(&mut bytes).await.unwrap();
        let text = String::from_utf8_lossy(&bytes[..length]);
        assert!(
            text.contains("content-length: 2\r\n") && text.ends_with("{}"),
            "{text}"
        );
    }

    #[test]
    fn command_output_is_json_or_lines() {
        for (output, pointer, expected) in [
            ("{\"role\": \"leader\"}", "/role", "leader"),
            ("Zxid: 0x1\r\nMode: leader", "/Mode:", "Mode: leader"),
            ("2", "/0", "2"),
        ] {
            let found = part(&parse_output(output), pointer);
            assert_eq!(found.as_deref(), Some(expected));
        }
    }

    #[test]
    fn fills_pointers_and_names_the_mismatch() {
        let response =
            json!([{"id": "n1", "voter": true, "term": 4}, {"id": "n2", "voter": false}]);
        let pairs = Pairs::from([("/{id}/voter".to_owned(), "true".to_owned())]);
        let names = |id: &str| Names::from([("id".to_owned(), id.to_owned())]);
        assert_eq!(mismatch(&pairs, &response, &names("n1")), None);
        assert_eq!(number(&response, "/{id}/term", &names("n1")), Some(4));
        for (id, found) in [("n2", "`false`"), ("n3", "no value")] {
            let expected = format!(r#""/{{id}}/voter" = "true" compares {found} with `true`"#);
            assert_eq!(mismatch(&pairs, &response, &names(id)), Some(expected));
        }
    }

    #[test]
    fn responses_are_compared_as_text() {
        let response = json!({"leader": "7", "header": {"member_id": 7}, "raftTerm": "3"});
        let names = Names::from([("id".to_owned(), "n1".to_owned())]);
        let same = |left: &str, right: &str| {
            let pairs = Pairs::from([(left.to_owned(), right.to_owned())]);
            all_same(&pairs, &response, &names)
        };
        assert!(same("/leader", "/header/member_id") && same("{id}", "n1") && same("/leader", "7"));
        assert!(!same("/leader", "8") && !same("/missing", "/missing"));
        assert_eq!(number(&response, "/raftTerm", &names), Some(3));
        assert_eq!(number(&response, "/header/member_id", &names), Some(7));
    }
}
