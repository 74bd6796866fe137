//! Nodes as processes in network namespaces, their links, and the heal journal.
//!
//! What a node *is* ([`NodeSpec`]: release, flags, data, addresses) and what
//! *runs* it ([`Runtime`]) are apart, and so are the nodes and their [`Network`]:
//! containers (in a crate of their own) stand beside processes. The order of a run:
//!
//! 1. [`heal()`] undoes what dead runs left (before the next step: from
//!    inside a user namespace other runs' processes can't be looked into).
//! 2. [`allow_own_networks`], from `main` before any thread; then [`enter_own_hub`] on a thread of
//!    the run, which moves into a *hub* namespace, where it may make what it likes.
//!    ([`enter_own_network`] does both for a process with one run.)
//! 3. [`Network::build`], [`journal::Journal::open`], [`ProcessRuntime::new`],
//!    [`Cluster::new`].
//! 4. [`Cluster::shutdown`], then [`journal::Journal::finish`].
//!
//! Nothing of this outlives the suite, whatever kills it: nodes die with the
//! thread that forked them, and namespaces are held by file descriptors only.

mod answers;
mod cgroup;
mod cluster;
mod disk;
mod heal;
pub mod journal;
mod matrix;
mod network;
mod proc;
mod runtime;
mod spec;
mod status;

pub use answers::{AnswerCounts, AnswerProxy, WithheldAnswers};
pub use cgroup::{Allowance, CgroupError, Groups};
pub use cluster::{Cluster, ClusterError, FrozenNode};
pub use disk::{
    Disk, DiskError, DiskFailure, DiskFill, DiskKind, DiskStep, Disks, FailureKind, FileEvent,
    FileSystem, HeldStep, Loss, Lost, NodeFolders, StepPattern,
};
pub use heal::{HealReport, HealedRun, heal};
pub use lossy_switch::{Affected, Diversion, Impairment, LinkCounts, PacketSwitch, check_devices};
pub use matrix::Matrix;
pub use network::{
    Burst, Capabilities, Endpoint, EnterError, LinkFigures, LinkProbes, LinkRule, Links, Mac,
    Network, NetworkError, NetworkKind, NetworkMode, ProbeArrival, ProbeSocket, Prober, Wiring,
    allow_own_networks, can_lose_power, enter_own_hub, enter_own_mounts, enter_own_network, probe,
};
pub use proc::{ThreadCensus, census_of_others};
pub use process_clock::{
    ClockChange, ClockError, ClockReading, ClockReadings, check_possible as check_clocks,
};
pub use runtime::{
    ClockOrder, ClockState, EFFECT_SECONDS, LINE_BYTES_MAX, LogTail, NodeLog, ProcessRuntime,
    Running, Runtime, RuntimeError, check_directory, done_by, order_clocks_of_others,
};
pub use spec::{Launch, LaunchFile, NodeAddresses, NodeSpec, node_name};
pub use status::{Ending, NodeStatus};
