//! AWS Signature Version 4.

use std::time::SystemTime;

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use sha2::{Digest, Sha256};

/// The characters that must be escaped in a query string.
const RESERVED: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'.')
    .remove(b'_')
    .remove(b'~');

/// The credentials that requests are signed with, and the target service.
pub struct Signer<'a> {
    pub access_key: &'a str,
    pub secret_key: &'a str,
    pub region: &'a str,
    pub service: &'a str,
}

/// Formats a timestamp for a request, such as `20150830T123600Z`.
pub fn date(now: SystemTime) -> String {
    let text = humantime::format_rfc3339_seconds(now).to_string();
    text.replace(['-', ':'], "")
}

/// The parts of a request that the signature covers, exactly as they are sent.
pub struct SignedParts<'a> {
    pub method: &'a str,
    pub path: &'a str,
    pub query: &'a str,
    /// The headers, sorted by their lowercase names. They must include the date.
    pub headers: &'a [(&'a str, String)],
    pub body_hash: &'a str,
}

/// Builds the canonical query string.
pub fn query(mut pairs: Vec<(&str, String)>) -> String {
    pairs.sort();
    let pair =
        |(name, value): &(&str, String)| format!("{name}={}", utf8_percent_encode(value, RESERVED));
    Vec::from_iter(pairs.iter().map(pair)).join("&")
}

pub fn hash(bytes: &[u8]) -> String {
    hex::encode(Sha256::digest(bytes))
}

impl Signer<'_> {
    /// Returns all headers of a signed `POST` in the AWS JSON 1.1 protocol. `target` names the operation, such as
    /// `TrentService.Encrypt`.
    pub fn json_headers(
        &self,
        host: &str,
        path: &str,
        target: String,
        body: &str,
    ) -> Vec<(&'static str, String)> {
        let date = date(SystemTime::now());
        let mut headers = vec![
            ("content-type", "application/x-amz-json-1.1".to_owned()),
            ("host", host.to_owned()),
            ("x-amz-date", date.clone()),
            ("x-amz-target", target),
        ];
        let parts = SignedParts {
            method: "POST",
            path,
            query: "",
            headers: &headers,
            body_hash: &hash(body.as_bytes()),
        };
        let authorization = self.authorization(&date, &parts);
        headers.push(("authorization", authorization));
        headers
    }

    /// Returns the `Authorization` header of a request.
    pub fn authorization(&self, date: &str, parts: &SignedParts<'_>) -> String {
        let SignedParts {
            method,
            path,
            query,
            headers,
            body_hash,
        } = parts;
        let names: Vec<&str> = headers.iter().map(|(name, _)| *name).collect();
        let names = names.join(";");
        let lines = headers
            .iter()
            .map(|(name, value)| format!("{name}:{value}\n"));
        let lines: String = lines.collect();
        let request = format!("{method}\n{path}\n{query}\n{lines}\n{names}\n{body_hash}");
        let (day, _) = date.split_once('T').unwrap_or((date, ""));
        let scope = format!("{day}/{}/{}/aws4_request", self.region, self.service);
        let hash = hash(request.as_bytes());
        let signed = format!("AWS4-HMAC-SHA256\n{date}\n{scope}\n{hash}");
        let secret = format!("AWS4{}", self.secret_key).into_bytes();
        let parts = [day, self.region, self.service, "aws4_request"];
        let key = parts
            .iter()
            .fold(secret, |key, part| hmac(&key, part.as_bytes()).to_vec());
        format!(
            "AWS4-HMAC-SHA256 Credential={}/{scope}, SignedHeaders={names}, Signature={}",
            self.access_key,
            hex::encode(hmac(&key, signed.as_bytes()))
        )
    }
}

/// Computes HMAC-SHA256 (RFC 2104). The key must fit in one block.
fn hmac(key: &[u8], message: &[u8]) -> [u8; 32] {
    const BLOCK: usize = 64;
    let padded = |with: u8| {
        let mut block = [with; BLOCK];
        for (slot, byte) in block.iter_mut().zip(key) {
            *slot ^= byte;
        }
        block
    };
    let inner = Sha256::new()
        .chain_update(padded(0x36))
        .chain_update(message);
    let outer = Sha256::new().chain_update(padded(0x5c));
    outer.chain_update(inner.finalize()).finalize().into()
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    /// Uses `post-vanilla` and `post-x-www-form-urlencoded` from the AWS signature test suite.
    #[test]
    fn matches_aws_test_vectors() {
        let signer = Signer {
            access_key: "AKIDEXAMPLE",
            secret_key: "wJalrXUtnFEMI/K7MDENG+bPxRfiCYEXAMPLEKEY",
            region: "us-east-1",
            service: "service",
        };
        let date = date(SystemTime::UNIX_EPOCH + Duration::from_secs(1_440_938_160));
        assert_eq!(date, "20150830T123600Z");
        let host = ("host", "example.amazonaws.com");
        let when = ("x-amz-date", date.as_str());
        let kind = ("content-type", "application/x-www-form-urlencoded");
        for (headers, body, names, signature) in [
            (
                &[host, when][..],
                "",
                "host;x-amz-date",
                "5da7c1a2acd57cee7505fc6676e4e544621c30862966e37dddb68e92efbe5d6b",
            ),
            (
                &[kind, host, when],
                "Param1=value1",
                "content-type;host;x-amz-date",
                "ff11897932ad3f4e8b18135d722051e5ac45fc38421b1da7b9d196a0fe09473a",
            ),
        ] {
            let scope = "AKIDEXAMPLE/20150830/us-east-1/service/aws4_request";
            let expected = format!(
                "AWS4-HMAC-SHA256 Credential={scope}, SignedHeaders={names}, Signature={signature}"
            );
            let headers = headers
                .iter()
                .map(|&(name, value)| (name, value.to_owned()));
            let parts = SignedParts {
                method: "POST",
                path: "/",
                query: "",
                headers: &Vec::from_iter(headers),
                body_hash: &hash(body.as_bytes()),
            };
            assert_eq!(signer.authorization(&date, &parts), expected);
        }
    }

    #[test]
    fn query_is_sorted_and_escaped() {
        let pairs = vec![("uploads", String::new()), ("prefix", "a-b/c+".to_owned())];
        assert_eq!(query(pairs), "prefix=a-b%2Fc%2B&uploads=");
    }
}
