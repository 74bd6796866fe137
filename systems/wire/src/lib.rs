//! elastickv's gRPC protocol, generated without `protoc` from a description of its messages.
//!
//! The message and service names have no package on the wire, so everything is in one module.
#![allow(missing_docs, clippy::all)]

include!("../proto/generated.rs");

impl RaftAdminStatusResponse {
    /// Returns true if the node reports being the leader.
    pub fn leads(&self) -> bool {
        self.state() == RaftAdminState::Leader
    }
}
