//! keyquake's client-side support for encryption: keys, node IDs, sidecars, and admin calls with their errors.
//!
//! No code is shared with the reference store. The store's output is read by code that relies only on the documented
//! formats.

mod admin;
mod caller;
mod compose;
pub(super) mod files;
mod leader;
mod membership;
mod node;
mod query;
mod raw_responses;
mod refusal;
mod reply;
mod request;

use keyquake_formats::{keys, node_id as ids, sidecar};

pub use admin::AdminClient;
pub use caller::Caller;
pub use compose::ComposeError;
pub use elastickv_wire::{
    CapabilityReport, RaftAdminStatusResponse, ResyncSidecarResponse, SidecarStateReport,
};
pub use files::KeyFiles;
pub use ids::{Collision, colliding_id, collisions, full_node_id, node_id};
pub use keyquake_formats::Purpose;
pub use keys::{Dek, Kek, KeyError, WrappedDek};
pub use leader::Leader;
pub use membership::Membership;
pub use node::raft_id;
pub use query::{QueryClient, QueryResult};
pub use refusal::{AdminError, AdminResult, Class, ROWS, Refusal, RefusalRow};
pub use reply::outcome_of;
pub use request::{CommitInfo, Request};
pub use sidecar::{Active, Sidecar, SidecarError, SidecarKey};
