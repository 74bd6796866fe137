//! The scripts of the `commands` workload, and the sessions that send their requests (see `docs/elastickv.md`).

mod grpc;
mod http;
mod redis;
mod text;

use keyquake_cluster::NodeSpec;
use keyquake_workloads::{Protocol, Script, ScriptSession};

use self::grpc::GrpcSession;
use self::http::HttpSession;
use self::redis::RedisSession;
use crate::addresses::{self, DYNAMO, GRPC, RESP, S3, SQS};

/// Sends a command through Lua, for which elastickv has a second implementation of every data type.
const LUA: &str = "EVAL \"return redis.pcall(unpack(ARGV))\" 0 ";

macro_rules! scripts {
    ($suffix:literal, $wrapper:expr; $($name:literal),+) => {
        vec![$(Script {
            name: concat!($name, $suffix),
            text: include_str!(concat!("scripts/", $name, ".txt")),
            wrapper: $wrapper,
        }),+]
    };
    ($($name:literal),+) => {
        scripts!("", ""; $($name),+)
    };
}

pub(super) fn scripts(protocol: Protocol) -> Vec<Script> {
    match protocol {
        Protocol::Resp => [
            scripts!(
                "strings",
                "lists",
                "hashes",
                "sets",
                "sorted-sets",
                "streams"
            ),
            scripts!("-lua", LUA; "strings", "lists", "hashes", "sets", "sorted-sets", "streams"),
            scripts!("transactions", "large-collections"),
        ]
        .concat(),
        Protocol::Grpc => scripts!("raw-keys"),
        Protocol::Dynamo => scripts!("items", "queries", "tables"),
        Protocol::S3 => scripts!("objects", "uploads"),
        Protocol::Sqs => scripts!("queues", "fifo-queues"),
    }
}

pub(super) fn session(protocol: Protocol, node: &NodeSpec) -> Box<dyn ScriptSession> {
    let at = |port| addresses::of(node, port);
    match protocol {
        Protocol::Resp => Box::new(RedisSession::new(at(RESP))),
        Protocol::Grpc => Box::new(GrpcSession(at(GRPC))),
        Protocol::Dynamo => Box::new(HttpSession::new(at(DYNAMO), "DynamoDB_20120810")),
        Protocol::S3 => Box::new(HttpSession::new(at(S3), "")),
        Protocol::Sqs => Box::new(HttpSession::new(at(SQS), "AmazonSQS")),
    }
}

#[cfg(test)]
mod tests {
    use keyquake_workloads::Pass;

    use super::*;

    #[test]
    fn every_script_has_valid_patterns_in_both_passes() {
        for script in Protocol::ALL.iter().copied().flat_map(scripts) {
            for pass in [Pass::BeforeFaults, Pass::AfterFaults] {
                let lines = script.lines(pass);
                assert!(!lines.is_empty(), "{}", script.name);
                for line in lines.iter().filter(|line| !line.expected.contains("<<")) {
                    let parsed = serde_json::from_str::<serde_json::Value>(line.expected);
                    assert!(parsed.is_ok(), "{}: {line:?}", script.name);
                }
            }
        }
    }
}
