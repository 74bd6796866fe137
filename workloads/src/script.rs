//! The scripts that a store provides for the `commands` workload.

use async_trait::async_trait;
use serde_json::Value as Json;

use crate::client_error::ClientError;

/// A connection that sends the requests of scripts.
#[async_trait]
pub trait ScriptSession: Send {
    /// Returns the response as JSON. A rejection is a response with the field `error`, unless an election, overload or
    /// the network explains it.
    async fn send(&mut self, request: &str) -> Result<Json, ClientError>;

    /// Returns whether the protocol defines a response as "this had no effect; send it again".
    fn is_retryable(&self, _response: &Json) -> bool {
        false
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pass {
    /// Runs the sections `[write]` and `[read]`.
    BeforeFaults,
    /// Runs the sections `[read]` and `[update]`.
    AfterFaults,
}

#[derive(Clone, Copy, Debug)]
pub struct Script {
    /// The name is part of finding IDs.
    pub name: &'static str,
    pub text: &'static str,
    /// The text that precedes each request, unless its line starts with `direct`.
    pub wrapper: &'static str,
}

#[derive(Debug)]
pub struct ScriptLine {
    /// The one-based line number in the script.
    pub number: usize,
    /// The value of `${i}`, if the line is repeated.
    pub turn: Option<u32>,
    /// The first word of the request, without the wrapper.
    pub command: &'static str,
    pub request: String,
    /// The pattern of the response.
    pub expected: &'static str,
}

impl Script {
    pub fn lines(&self, pass: Pass) -> Vec<ScriptLine> {
        let mut lines = Vec::new();
        let mut is_due = false;
        for (number, line) in (1..).zip(self.text.lines()) {
            match line {
                "[write]" => is_due = pass == Pass::BeforeFaults,
                "[read]" => is_due = true,
                "[update]" => is_due = pass == Pass::AfterFaults,
                _ if !is_due || line.is_empty() || line.starts_with('#') => {}
                _ => lines.extend(self.requests(number, line)),
            }
        }
        lines
    }

    fn requests(&self, number: usize, line: &'static str) -> impl Iterator<Item = ScriptLine> {
        let (line, expected) = line.split_once(" => ").unwrap_or((line, "\"?\""));
        let (count, line) = line
            .split_once(" times ")
            .and_then(|(count, rest)| Some((count.parse::<u32>().ok()?, rest)))
            .unwrap_or((1, line));
        let (wrapper, line) = line
            .strip_prefix("direct ")
            .map_or((self.wrapper, line), |rest| ("", rest));
        (0..count).map(move |turn| ScriptLine {
            number,
            turn: (count > 1).then_some(turn),
            command: line.split(' ').next().unwrap_or_default(),
            request: format!("{wrapper}{}", line.replace("${i}", &format!("{turn:07}"))),
            expected,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_run_in_both_passes() {
        let script = Script {
            name: "a",
            text: "[write]\n2 times A ${i}\n\n[read]\n# comment\nB => 1\n[update]\ndirect C",
            wrapper: "W ",
        };
        let requests =
            |pass| Vec::from_iter(script.lines(pass).into_iter().map(|line| line.request));
        assert_eq!(
            requests(Pass::BeforeFaults),
            ["W A 0000000", "W A 0000001", "W B"]
        );
        assert_eq!(requests(Pass::AfterFaults), ["W B", "C"]);
        assert_eq!(script.lines(Pass::AfterFaults)[0].expected, "1");
    }
}
