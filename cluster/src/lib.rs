//! Runs nodes as processes in network namespaces, controls their links, and keeps the heal journal.
//!
//! The description of a node ([`NodeSpec`]: release, flags, data, addresses) is separate from the [`Runtime`] that
//! runs it and from the [`Network`] that connects it. This lets another crate run nodes as containers. A run proceeds
//! as follows:
//!
//! 1. [`heal()`] cleans up after dead runs. This comes first because the processes of other runs cannot be inspected
//!    from inside a user namespace.
//! 2. `main` calls [`allow_own_networks`] before it starts any thread. A thread of the run then calls
//!    [`enter_own_hub`] to move into a *hub* namespace, where it can configure the network freely.
//!    [`enter_own_network`] does both for a process with a single run.
//! 3. [`Network::build`], [`journal::Journal::open`], [`ProcessRuntime::new`] and [`Cluster::new`] set up the
//!    cluster.
//! 4. [`Cluster::shutdown`] and then [`journal::Journal::finish`] tear it down.
//!
//! None of these resources outlives keyquake, no matter how it is killed. Nodes die with the thread that forked
//! them, and only file descriptors keep the namespaces alive.

mod cgroup;
mod cluster;
pub mod descriptors;
mod disk;
mod elf;
mod heal;
pub mod journal;
mod kms;
mod kms_server;
mod libraries;
mod matrix;
mod network;
mod proc;
mod responses;
mod runtime;
mod spec;
mod status;
mod write_trap;

pub use cgroup::OwnCgroup;
pub use cgroup::{CgroupError, Groups, NodeResources};
pub use cluster::{Cluster, ClusterError, FrozenNode, StartHook};
pub use disk::{
    Disk, DiskError, DiskFailure, DiskFill, DiskKind, DiskStep, Disks, FailureKind, FileEvent,
    FileSystem, HeldStep, Loss, Lost, MountCall, Mounter, NodeDirs, OwnMounts, StepPattern,
    SyncCalls, mounts_of_run, path_ends_with, recover_disks,
};
pub use elf::Elf;
pub use forgetful_disk::DEVICE as FUSE_DEVICE;
pub use heal::{HealReport, HealedRun, heal};
pub use kms::{
    KMS_RECORD_FILE, Kms, KmsCounts, KmsErrorSlot, KmsFailure, KmsKey, KmsKind, KmsProbe,
};
pub use kms_server::KmsServer;
pub use libraries::{libraries_of, place_libraries};
pub use lossy_switch::{Affected, Diversion, Impairment, LinkCounts, PacketSwitch, check_devices};
pub use matrix::Matrix;
pub use network::{
    Burst, Capabilities, Endpoint, EnterError, LinkFigures, LinkProbes, LinkRule, Links, Mac,
    Network, NetworkError, NetworkKind, NetworkMode, ProbeArrival, ProbeSocket, Prober, Wiring,
    allow_own_networks, can_lose_power, check_fuse, check_own_mounts, enter_own_hub,
    enter_own_mounts, enter_own_network, probe, switch_device_for_clients,
};
pub use proc::{ThreadCensus, census_of_others, mounts, threads};
pub use process_clock::{
    ClockChange, ClockError, ClockReading, ClockReadings, check_possible as check_clocks,
};
pub use responses::{FrameHeader, ResponseCounts, ResponseProxy, WithheldResponses};
pub use runtime::{
    ClockCommand, ClockState, EFFECT_SECONDS, LINE_BYTES_MAX, LogTail, NodeLog, ProcessRuntime,
    Running, Runtime, RuntimeError, check_directory, control_clocks_of_others, done_by,
    find_on_path,
};
pub use spec::{Launch, LaunchFile, NodeAddresses, NodeSpec, node_name};
pub use status::{Ending, NodeStatus, ProcessExit};
pub use write_trap::{WriteTrap, WriteWatch};
