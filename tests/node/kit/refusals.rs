//! Assertions for rejected calls and starts. A rejection must have the right code and error name, and must leave no
//! trace in the log or on disk.

use std::collections::BTreeMap;
use std::path::PathBuf;

use tonic::{Code, Status};

use super::sidecar::bytes_of;
use super::{Call, Lab};

/// The expected rejection of a call.
#[derive(Clone, Copy, Debug)]
pub struct Refused {
    pub codes: &'static [Code],
    /// The message must contain one of these error names. If the list is empty, any message matches.
    pub names: &'static [&'static str],
    /// A member's full node ID, which the message must contain in decimal or hexadecimal.
    pub member: Option<u64>,
}

impl Refused {
    /// Expects `FailedPrecondition` with one of these error names.
    pub const fn precondition(names: &'static [&'static str]) -> Self {
        Self {
            codes: &[Code::FailedPrecondition],
            names,
            member: None,
        }
    }

    /// Expects a `FailedPrecondition` that names this member.
    pub const fn because_of(full_node_id: u64) -> Self {
        Self {
            member: Some(full_node_id),
            ..Self::precondition(&[])
        }
    }

    /// Expects an error about invalid arguments.
    pub const fn argument(names: &'static [&'static str]) -> Self {
        Self {
            codes: &[Code::InvalidArgument, Code::FailedPrecondition],
            names,
            member: None,
        }
    }

    fn check(&self, what: &str, status: &Status) {
        let text = status.message();
        let named = self.names.is_empty() || self.names.iter().any(|name| text.contains(name));
        let blamed = self
            .member
            .is_none_or(|id| text.contains(&format!("{id}")) || text.contains(&format!("{id:x}")));
        assert!(
            self.codes.contains(&status.code()) && named && blamed,
            "{what}\n expected {self:?}\n got {status}"
        );
    }
}

impl Lab {
    /// Asserts that the leader rejects the call and appends nothing to the log. The writes before and after the call
    /// must have consecutive indexes.
    pub async fn refused(&self, call: &Call, how: &Refused) {
        self.refuses(&format!("{call:?}"), how, async |lab: &Lab, leader| {
            let result = call.make(&mut lab.admin(leader).await).await;
            result.map(|done| format!("{done:?}"))
        })
        .await;
    }

    /// Like [`Lab::refused`], but for any request to the leader.
    pub async fn refuses(
        &self,
        what: &str,
        how: &Refused,
        send: impl AsyncFn(&Lab, usize) -> Result<String, Status>,
    ) {
        for _ in 0..5 {
            let leader = self.leader().await;
            let Ok(before) = self.cluster.put(leader, "before", "x").await else {
                continue;
            };
            let result = send(self, leader).await;
            let after = self.cluster.put(leader, "after", "x").await;
            if let Err(status) = &result
                && status.message().contains("not leader")
            {
                continue;
            }
            let status = match result {
                Ok(result) => panic!("{what}\n was accepted: {result}"),
                Err(status) => status,
            };
            println!("rejected: {what}\n with: {status}");
            how.check(what, &status);
            match after {
                Ok(after) if after == before + 1 => return,
                // Try again, because the log may have grown due to a new leader's first entry or a retried write.
                _ if self.leader().await != leader => continue,
                Err(_) => continue,
                Ok(after) => {
                    panic!("{what}\n was rejected, but the log grew from {before} to {after}")
                }
            }
        }
        panic!("{what}: leadership was unstable in all attempts");
    }

    /// Tries twice to start a stopped node. Asserts each time that it refuses to start, logs the reason in one line,
    /// and leaves its sidecar directory unchanged.
    pub async fn refuses_to_start(&mut self, node: usize, sentinel: &str, flag: &str) {
        let dir = self.sidecar_dir(node);
        let before = bytes_of(&dir);
        for _ in 0..2 {
            self.start(node);
            let code = self.cluster.exit_code(node).await;
            let log = self.log_since_start(node);
            assert!(code.is_some_and(|code| code != 0), "{code:?}: {log}");
            let lines: Vec<_> = log.lines().filter(|l| l.contains(sentinel)).collect();
            assert_eq!(lines.len(), 1, "one line with {sentinel}: {log}");
            println!("refused to start: {}", lines[0]);
            assert!(lines[0].contains(flag), "{flag} is not in: {}", lines[0]);
            assert_same(&before, &bytes_of(&dir));
        }
    }
}

fn assert_same(before: &BTreeMap<PathBuf, Vec<u8>>, after: &BTreeMap<PathBuf, Vec<u8>>) {
    let names = |all: &BTreeMap<PathBuf, Vec<u8>>| all.keys().cloned().collect::<Vec<_>>();
    assert_eq!(names(before), names(after), "the set of files changed");
    for (path, bytes) in before {
        let (old, new) = (
            String::from_utf8_lossy(bytes),
            String::from_utf8_lossy(&after[path]),
        );
        assert_eq!(old, new, "{} changed", path.display());
    }
}

/// The line that every release must log when it halts at an entry that it cannot apply.
pub const HALT: &str = "encryption FSM apply requested halt; not advancing setApplied";

impl Lab {
    /// Returns every mutating call, with arguments that would be valid before the bootstrap.
    pub async fn every_mutator(&mut self) -> Vec<Call> {
        let leader = self.leader().await;
        let id = self.full_node_id(leader);
        let bootstrap = self.bootstrap_call().await;
        let (new_dek_id, wrapped_new_dek) = self.new_dek();
        let rotate = elastickv_wire::RotateDekRequest {
            purpose: 1,
            wrapped_new_dek,
            new_dek_id,
            proposer_node_id: id,
            proposer_local_epoch: 0,
        };
        vec![
            bootstrap,
            Call::Rotate(rotate),
            Call::register(1, id, 0),
            Call::enable_storage(id, 0),
            Call::enable_raft(id, 0),
        ]
    }

    /// Asserts that the node exits at the entry `index` with the error `why`, without applying that entry.
    pub async fn halts(&mut self, node: usize, index: u64, why: &str) {
        let code = self.cluster.exit_code(node).await;
        let log = self.log_since_start(node);
        assert_eq!(code, Some(1), "{log}");
        let at = format!("entry_index={index}");
        let lines: Vec<_> = log.lines().filter(|l| l.contains(HALT)).collect();
        assert_eq!(lines.len(), 1, "expected exactly one halt: {log}");
        println!("halted: {}", lines[0]);
        assert!(lines[0].contains(&at), "{at}: {log}");
        assert!(log.contains(why), "{why}: {log}");
        let applied = super::disk::applied(&self.data_dir(node));
        assert!(applied < index, "applied {applied}, halted at {index}");
    }
}
