//! Withholds a node's responses to one gRPC method without affecting other calls.
//!
//! The packet switch redirects connections from other nodes to a proxy in front of the node's port. The proxy
//! forwards HTTP/2 frames, but delays or drops those of the selected responses.

mod frames;
mod proxy;
mod relay;
mod requests;

use std::net::IpAddr;
use std::time::Duration;

use serde::{Deserialize, Serialize};

pub use frames::FrameHeader;
pub use proxy::ResponseProxy;

/// Which responses of a node to withhold, and for how long.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct WithheldResponses {
    /// The path of the method, in the form `/package.Service/Method`.
    pub method: String,
    /// The addresses of the calling nodes. Only responses to these nodes are withheld.
    pub from: Vec<IpAddr>,
    /// How long to delay each response. `None` holds responses until they are released.
    pub delay: Option<Duration>,
    /// The fraction of responses to drop.
    pub loss: f64,
}

/// Counts of the responses that have been withheld so far.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ResponseCounts {
    pub withheld: u64,
    /// The number of responses that are still waiting for delivery.
    pub waiting: u64,
    /// Whether new responses are still being withheld.
    pub goes_on: bool,
}
