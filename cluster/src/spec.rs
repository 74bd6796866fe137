//! Everything that is needed to start a node, independent of the runtime.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;
use std::{fs, io};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeSpec {
    /// The name of the node. The first node is `n1`.
    pub id: String,
    /// The zero-based position in the cluster.
    pub index: u16,
    /// The release name as written in the plan.
    pub release: String,
    /// The data directory, which is created at the first start and kept across restarts.
    pub data_dir: PathBuf,
    /// The directory that holds `<id>.log`.
    pub log_dir: PathBuf,
    pub addresses: NodeAddresses,
    pub launch: Launch,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeAddresses {
    /// See [`crate::NetworkKind::node_ip`].
    pub ip: IpAddr,
    /// The ports by service name, such as `grpc` or `resp`.
    pub ports: BTreeMap<String, u16>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Launch {
    /// The node's binary, as a path or as a name to look up in `PATH`.
    pub program: PathBuf,
    pub args: Vec<String>,
    /// Variables to set in addition to keyquake's own environment.
    pub env: Vec<(String, String)>,
    /// The variables of keyquake's environment that the node does not inherit. `env` can still set them.
    pub removed_env: Vec<String>,
    /// The working directory of a process, if it is not keyquake's own. A container uses that of its image.
    pub working_dir: Option<PathBuf>,
    /// The commands of companion processes, which start, pause and exit together with the node.
    pub beside: Vec<Vec<String>>,
    /// Files to write before the node starts.
    pub files: Vec<LaunchFile>,
    /// The minimum downtime before the node is restarted.
    pub restarts_after: Duration,
}

/// A file that a node needs at startup.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LaunchFile {
    pub path: PathBuf,
    pub text: String,
    /// Whether to write the file only before the first start, for example because the node modifies it.
    pub once: bool,
}

impl Launch {
    /// Writes each of the files atomically.
    pub(crate) fn write_files(&self) -> io::Result<()> {
        for file in &self.files {
            if file.once && file.path.exists() {
                continue;
            }
            if let Some(dir) = file.path.parent() {
                fs::create_dir_all(dir)?;
            }
            let new = file.path.with_extension("new");
            fs::write(&new, &file.text)?;
            fs::rename(new, &file.path)?;
            if file.once {
                // Sync the file and its directory. It is never written again, so it must survive a simulated power
                // loss.
                for path in file.path.ancestors().take(2) {
                    fs::File::open(path)?.sync_all()?;
                }
            }
        }
        Ok(())
    }
}

/// Returns the name of the node at a position, such as `n1` for 0.
pub fn node_name(index: u16) -> String {
    format!("n{}", u32::from(index) + 1)
}
