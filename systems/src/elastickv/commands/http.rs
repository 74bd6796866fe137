//! Sends the DynamoDB, SQS and S3 requests of a script. They are unsigned, because the nodes have no credentials.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use async_trait::async_trait;
use keyquake_workloads::ClientErrorKind::{ClientBug, Rejected};
use keyquake_workloads::{ClientError, ScriptSession};
use reqwest::{Client, Method, RequestBuilder, StatusCode};
use serde_json::{Value as Json, json};

use super::text::rejection;
use crate::errors::CONNECT_TIMEOUT;

/// The S3 error codes for a request that had no effect, and may succeed later.
const RETRYABLE: [&str; 3] = ["OperationAborted", "ConditionalRequestConflict", "SlowDown"];

pub(super) struct HttpSession {
    address: SocketAddr,
    /// The prefix of the service's JSON operations.
    target: &'static str,
    client: Client,
}

impl HttpSession {
    pub(super) fn new(address: SocketAddr, target: &'static str) -> Self {
        Self {
            address,
            target,
            client: crate::http::client(CONNECT_TIMEOUT),
        }
    }

    /// Parses `OPERATION JSON`, or `METHOD /PATH` with an optional JSON object of headers and the `body`.
    fn request(&self, text: &str) -> Option<RequestBuilder> {
        let (name, rest) = text.split_once(' ')?;
        if !rest.starts_with('/') {
            let request = self
                .client
                .post(format!("http://{}/", self.address))
                .header("content-type", "application/x-amz-json-1.0")
                .header("x-amz-target", format!("{}.{name}", self.target));
            return Some(request.body(rest.to_owned()));
        }
        let (path, fields) = rest.split_once(' ').unwrap_or((rest, "{}"));
        let mut fields: BTreeMap<String, String> = serde_json::from_str(fields).ok()?;
        let request = self
            .client
            .request(
                name.parse::<Method>().ok()?,
                format!("http://{}{path}", self.address),
            )
            .body(fields.remove("body").unwrap_or_default());
        Some(fields.into_iter().fold(request, |request, (name, value)| {
            request.header(name, value)
        }))
    }
}

#[async_trait]
impl ScriptSession for HttpSession {
    async fn send(&mut self, request: &str) -> Result<Json, ClientError> {
        let request = self
            .request(request)
            .ok_or_else(|| ClientBug.with("invalid request in a script"))?;
        let response = request.send().await.map_err(crate::http::error)?;
        let status = response.status();
        let mut fields = json!({"status": status.as_u16()});
        for (name, value) in response.headers() {
            fields[name.as_str()] = value.to_str().unwrap_or_default().trim_matches('"').into();
        }
        let Ok(body) = response.bytes().await else {
            return rejection("truncated", "the response body ended early");
        };
        let body = String::from_utf8_lossy(&body);
        if let Ok(object @ Json::Object(_)) = serde_json::from_str::<Json>(&body) {
            fields = object;
        } else if body.starts_with('<') {
            for (name, texts) in xml_texts(&body) {
                fields[name] = texts.into();
            }
        } else {
            fields["body"] = Json::from(&*body);
        }
        if status.is_success() {
            return Ok(fields);
        }
        let code = fields["__type"].as_str().or(fields["Code"][0].as_str());
        let response = rejection(code.unwrap_or(status.as_str()), &body)?;
        if status == StatusCode::SERVICE_UNAVAILABLE && !self.is_retryable(&response) {
            return Err(Rejected("unavailable").with(body));
        }
        Ok(response)
    }

    fn is_retryable(&self, response: &Json) -> bool {
        RETRYABLE.iter().any(|code| response["error"] == *code)
    }
}

/// Returns the texts of the innermost elements by name, without the quotes that surround an ETag.
fn xml_texts(body: &str) -> BTreeMap<&str, Vec<String>> {
    let mut texts: BTreeMap<&str, Vec<String>> = BTreeMap::new();
    for (name, text) in body.split('<').filter_map(|part| part.split_once('>')) {
        if !text.trim().is_empty() {
            let text = quick_xml::escape::unescape(text).unwrap_or(text.into());
            texts
                .entry(name)
                .or_default()
                .push(text.trim_matches('"').to_owned());
        }
    }
    texts
}
