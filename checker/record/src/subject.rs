//! Identifies what an operator step's outcome refers to, such as a call or the start of a node.
//!
//! The `key` strings in this file are part of finding IDs. Never reword them.

use std::fmt::Display;

use serde::{Deserialize, Serialize};

/// The call, node or state whose outcome was observed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StepSubject {
    #[serde(flatten)]
    pub kind: SubjectKind,
    /// The text that identifies the call, node or state in finding IDs, such as `start of n2`.
    pub key: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "kebab-case")]
pub enum SubjectKind {
    /// The response to a request. `call` is the name of the call in a plan.
    Call { call: String },
    /// The start of a node.
    Start,
    /// A membership change, a leadership transfer, or the state of a node after a step.
    Other,
}

impl StepSubject {
    /// Refers to the response to a request. `node` is the recipient, if the plan names one.
    pub fn call(call: impl Display, request: impl Display, node: Option<&str>) -> Self {
        let key = match node {
            Some(node) => format!("{request} at {node}"),
            None => request.to_string(),
        };
        let call = call.to_string();
        let kind = SubjectKind::Call { call };
        Self { kind, key }
    }

    pub fn start(node: &str) -> Self {
        let (kind, key) = (SubjectKind::Start, format!("start of {node}"));
        Self { kind, key }
    }

    /// Refers to the cluster's keys after a request that must not change them.
    pub fn keys_after(request: impl Display, is_repeated: bool) -> Self {
        let outcome = if is_repeated {
            "accepted again"
        } else {
            "refused"
        };
        Self::other(format!("keys, after {request} was {outcome}"))
    }

    /// Refers to a node's files after it refused to start.
    pub fn disk_after_start(node: &str) -> Self {
        Self::other(format!("disk of {node}, at the refused start"))
    }

    /// Refers to a member's process after a step that may halt it.
    pub fn affected_member(node: &str) -> Self {
        Self::other(format!("{node}, because of it"))
    }

    /// Refers to the applied index of a halted node.
    pub fn halt_index(node: &str) -> Self {
        Self::other(format!("where {node} halts"))
    }

    /// Refers to a node's process during a KMS fault.
    pub fn without_kms(node: &str) -> Self {
        Self::other(format!("{node}, without the KMS"))
    }

    pub fn membership(change: impl Display, node: &str) -> Self {
        Self::other(format!("{change} {node}"))
    }

    pub fn transfer(node: &str) -> Self {
        Self::other(format!("transfer to {node}"))
    }

    fn other(key: String) -> Self {
        let kind = SubjectKind::Other;
        Self { kind, key }
    }
}
