//! Runs nodes as containers on a local Docker engine.
//!
//! ```text
//!   keyquake ─docker.sock─▶ engine           network of the run (a bridge, 10.x.y.0/24)
//!     │                                        │ .1            │ .2
//!     │ unix sockets in the run directory  ┌───┴────┐      ┌───┴────┐
//!     └───────────────────────────────────▶│ pause  │      │ pause  │   agent: links, probes,
//!                                          │  n1    │      │  n2    │   census, stop/continue
//!                                          └───┬────┘      └───┬────┘
//!                                          shares network and process ids
//!                                          ┌───┴────┐      ┌───┴────┐
//!                                          │ node n1│      │ node n2│   any image
//!                                          └────────┘      └────────┘
//! ```
//!
//! A run calls [`Engine::find`], [`Images::prepare`] and [`Engine::free_subnet`]. [`Containers::start`] then returns
//! the runtime and network for a `Cluster`, and [`Containers::clear`] removes them at the end. [`ContainerUndoer`]
//! cleans up after a keyquake process that was killed.
//!
//! As in a Kubernetes pod, a separate pause container holds each node's network and PID namespaces, so partitions
//! survive restarts and upgrades. A run with dedicated disks or faults on client links also has a [`Helper`]. Healing
//! takes at least 3 s, because the engine may still be executing earlier requests.

pub mod agent;
mod containers;
mod engine;
mod error;
mod heal;
mod helper;
mod image;
mod labels;
mod links;
mod runtime;
mod sockets;
mod subnet;
mod suite;

pub use containers::{ClusterParts, Containers, RunSpec};
pub use engine::Engine;
pub use error::DockerError;
pub use heal::ContainerUndoer;
pub use helper::{EngineLimits, Helper};
pub use image::{Image, ImageContent, ImageSource, ImageSources, Images};
pub use runtime::ContainerRuntime;
