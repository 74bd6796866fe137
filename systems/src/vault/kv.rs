//! Sends requests to the KV version 2 engine of one node, and classifies the errors.

use std::net::SocketAddr;

use bytes::Bytes;
use keyquake_workloads::ClientError;
use keyquake_workloads::ClientErrorKind::{
    ConnectFailed, ConnectionRefused, MalformedResponse, Rejected,
};
use reqwest::{RequestBuilder, StatusCode};
use serde::Deserialize;
use serde_json::{Value as Json, json};

use crate::{errors, http};

const CONFLICT: &str = "conflict";
const NO_LEADER: &str = "no-leader";
/// Parts of Vault's error messages, with their error classes.
const CLASSES: &[(&str, &str)] = &[
    ("check-and-set parameter did not match", CONFLICT),
    ("active cluster node not found", NO_LEADER),
    ("Vault is sealed", "sealed"),
    ("no decryption key available", "missing-key"),
];
/// The number of bytes of an unexpected response that an error shows.
const SHOWN_MAX: usize = 200;

#[derive(Debug)]
pub(super) enum KvError {
    /// Nothing was written.
    Definite(ClientError),
    Indeterminate(ClientError),
}

/// The current version of a secret. The default has version 0, which check-and-set uses for an absent secret.
#[derive(Debug, Default)]
pub(super) struct SecretVersion {
    pub text: String,
    pub version: u64,
}

pub(super) struct KvEngine {
    client: reqwest::Client,
    address: SocketAddr,
    headers: Vec<(String, String)>,
}

impl KvEngine {
    pub fn new(address: SocketAddr, headers: Vec<(String, String)>) -> Self {
        Self {
            client: http::client(errors::CONNECT_TIMEOUT),
            address,
            headers,
        }
    }

    pub async fn read(&self, path: &str) -> Result<Option<SecretVersion>, KvError> {
        self.send(self.client.get(self.url(path)))
            .await
            .and_then(|(status, body)| parse_read(status, &body))
            .map_err(KvError::Definite)
    }

    /// Writes a new version of a secret. With `cas`, the write succeeds only if that is the current version.
    pub async fn write(&self, path: &str, text: &str, cas: Option<u64>) -> Result<(), KvError> {
        let options = cas.map_or_else(|| json!({}), |version| json!({ "cas": version }));
        let body = json!({ "data": { "value": text }, "options": options }).to_string();
        match self.send(self.client.post(self.url(path)).body(body)).await {
            Ok((StatusCode::OK, _)) => Ok(()),
            Ok((status, body)) => Err(failed_write(rejection(status, &body))),
            Err(error) => Err(failed_write(error)),
        }
    }

    fn url(&self, path: &str) -> String {
        format!("http://{}/v1/secret/data/{path}", self.address)
    }

    async fn send(&self, request: RequestBuilder) -> Result<(StatusCode, Bytes), ClientError> {
        let response = http::with_headers(request, &self.headers)
            .send()
            .await
            .map_err(http::error)?;
        Ok((
            response.status(),
            response.bytes().await.map_err(http::error)?,
        ))
    }
}

fn parse_read(status: StatusCode, body: &[u8]) -> Result<Option<SecretVersion>, ClientError> {
    // A missing mount has the same status as a missing secret, but comes with a message.
    if status == StatusCode::NOT_FOUND && messages(body).is_some_and(|all| all.is_empty()) {
        return Ok(None);
    }
    if status != StatusCode::OK {
        return Err(rejection(status, body));
    }
    let response: Json = serde_json::from_slice(body).unwrap_or_default();
    let secret = &response["data"];
    match (
        secret["data"]["value"].as_str(),
        secret["metadata"]["version"].as_u64(),
    ) {
        (Some(text), Some(version)) => Ok(Some(SecretVersion {
            text: text.to_owned(),
            version,
        })),
        _ => Err(MalformedResponse.with(format!(
            "the secret has no value or version: {}",
            shown(body)
        ))),
    }
}

fn failed_write(error: ClientError) -> KvError {
    match error.kind {
        ConnectionRefused | ConnectFailed | Rejected(CONFLICT | NO_LEADER) => {
            KvError::Definite(error)
        }
        // If a standby loses the response to a forwarded write, it responds as if it had not forwarded it: with a
        // redirect, or with the reason why it cannot redirect, such as being sealed.
        _ => KvError::Indeterminate(error),
    }
}

fn rejection(status: StatusCode, body: &[u8]) -> ClientError {
    let message = messages(body).map_or_else(|| shown(body), |all| all.join("; "));
    let class = match CLASSES.iter().find(|(part, _)| message.contains(part)) {
        Some((_, class)) => *class,
        None if status.is_redirection() => "redirect",
        None => "unknown",
    };
    // Vault formats some errors as lists with several lines.
    let line = Vec::from_iter(message.split_whitespace()).join(" ");
    Rejected(class).with(if line.is_empty() {
        status.to_string()
    } else {
        format!("{line} ({status})")
    })
}

/// Returns the messages of an error response.
fn messages(body: &[u8]) -> Option<Vec<String>> {
    #[derive(Deserialize)]
    struct ErrorBody {
        errors: Vec<String>,
    }
    Some(serde_json::from_slice::<ErrorBody>(body).ok()?.errors)
}

fn shown(body: &[u8]) -> String {
    String::from_utf8_lossy(&body[..body.len().min(SHOWN_MAX)]).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_empty_error_list_means_that_a_secret_is_absent() {
        let read = |status, body: &str| parse_read(status, body.as_bytes());
        assert!(matches!(
            read(StatusCode::NOT_FOUND, r#"{"errors":[]}"#),
            Ok(None)
        ));
        for body in [
            r#"{"errors":["no handler for route"]}"#,
            "404 page not found",
        ] {
            assert!(read(StatusCode::NOT_FOUND, body).is_err());
        }
        assert_eq!(
            read(StatusCode::OK, "{}").unwrap_err().kind,
            MalformedResponse
        );
    }

    #[test]
    fn a_write_that_may_have_been_forwarded_is_indeterminate() {
        for (status, message, is_definite) in [
            (
                400,
                "check-and-set parameter did not match the current version",
                true,
            ),
            (
                500,
                "local node not active but active cluster node not found",
                true,
            ),
            (307, "", false),
            (503, "Vault is sealed", false),
            (500, "leadership lost while committing log", false),
        ] {
            let body = json!({ "errors": [message] }).to_string();
            let error = failed_write(rejection(
                StatusCode::from_u16(status).unwrap(),
                body.as_bytes(),
            ));
            assert_eq!(
                matches!(error, KvError::Definite(_)),
                is_definite,
                "{error:?}"
            );
        }
    }
}
