//! The helper container, which does what keyquake's user may not do: it mounts the nodes' disks, and connects the
//! clients to the packet switch.
//!
//! keyquake passes its own mount namespace to the helper, which mounts each disk there and returns the FUSE device for
//! keyquake to serve. Everything else in keyquake therefore sees a node's files as it does with processes. When a node
//! starts, the helper clones its mounts into its container, so nothing depends on mount propagation.
//!
//! The helper connects to keyquake once, before any node exists, and shares no namespace with a node. A node therefore
//! cannot reach its capabilities. If keyquake dies, the helper saves the files of the disks and unmounts them.

mod client;
mod probe;
mod server;

use std::net::Ipv4Addr;
use std::path::PathBuf;

use keyquake_cluster::{FUSE_DEVICE, MountCall};
use serde::{Deserialize, Serialize};

pub use client::Helper;
pub use probe::EngineLimits;
pub(crate) use probe::self_test;
pub(crate) use server::serve;

use crate::engine::{ContainerSpec, NamespaceSource};
use crate::image::OWN;
use crate::labels::Labels;

/// The device from which the packet switch gets its packets.
pub(crate) const TUN: &str = "/dev/net/tun";

/// What a helper is allowed to do.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Powers {
    pub(crate) mounts: bool,
    pub(crate) fuse: bool,
    pub(crate) switch: bool,
}

impl Powers {
    /// Returns a container without a network that has only the privileges for these powers.
    fn container(self, name: String, image: &str, args: &[&str], labels: Labels) -> ContainerSpec {
        let selected = |all: [(bool, &str); 2]| {
            let needed = all.into_iter().filter(|(is_needed, _)| *is_needed);
            needed.map(|(_, name)| name.to_owned()).collect()
        };
        ContainerSpec {
            name,
            image: image.to_owned(),
            command: Vec::from_iter([OWN, "agent"].iter().chain(args).map(|&arg| arg.to_owned())),
            labels,
            namespaces: NamespaceSource::NoNetwork,
            capabilities: selected([(self.mounts, "SYS_ADMIN"), (self.switch, "NET_ADMIN")]),
            devices: selected([(self.fuse, FUSE_DEVICE), (self.switch, TUN)]),
            // Docker's AppArmor profile denies `mount`, and older seccomp profiles deny `open_tree`.
            is_unconfined: self.mounts,
            ..ContainerSpec::default()
        }
    }
}

/// The first message, which carries keyquake's mount namespace and its `/proc/PID/stat` file.
#[derive(Debug, Serialize, Deserialize)]
struct Greeting {
    run_dir: PathBuf,
    marker: String,
    uid: u32,
    gid: u32,
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
enum Request {
    Mount(MountCall, PathBuf),
    /// Clone the mounts at these paths into the mount namespace that is sent with the request.
    Attach(Vec<PathBuf>),
    /// Create the clients' device of the packet switch.
    Device {
        own: Ipv4Addr,
        nodes: Vec<Ipv4Addr>,
    },
}

/// A successful response carries the requested descriptor, if there is one.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
enum Response {
    Done,
    Errno(i32),
    Refused(String),
}
