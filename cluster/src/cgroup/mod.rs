//! Cgroups that limit the CPU time and memory of nodes that run as processes.
//!
//! Each node is in its own cgroup from the start, because memory stays charged to the cgroup that allocated it. The
//! cgroups are created under `keyquake-<marker>`, which is recorded in the heal journal first.

mod group;
mod parent;

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

pub(crate) use group::Group;
use parent::{ParentGroup, Version};

use crate::journal::{Journal, JournalError, Undo, UndoId};

/// The prefix of the directory that holds a run's cgroups. It is followed by the run's marker.
const PREFIX: &str = "keyquake-";
/// How long a killed process may take to leave its cgroup.
const EMPTY_WITHIN: Duration = Duration::from_secs(5);
const TRY_AGAIN: Duration = Duration::from_millis(10);

/// A node's limits, its memory usage, and how often it has hit the limits during the run.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct NodeResources {
    /// The CPU limit in cores, if any.
    pub cores: Option<f64>,
    /// The number of 100 ms periods in which the node was throttled.
    pub throttled: u64,
    /// The memory limit in bytes, if any.
    pub memory: Option<u64>,
    /// The memory usage in bytes, including the page cache of the node's files.
    pub used: u64,
    /// The number of times that the node hit its memory limit.
    pub reached: u64,
}

#[derive(Debug, thiserror::Error)]
pub enum CgroupError {
    #[error("control groups are not available for limiting nodes: {why}")]
    None { why: String },
    #[error("failed to {what} {}: {source}", path.display())]
    Io {
        what: &'static str,
        path: PathBuf,
        source: io::Error,
    },
    #[error(transparent)]
    Journal(#[from] JournalError),
}

pub struct Groups {
    nodes: BTreeMap<String, Group>,
    /// The directories created for the run, each with its undo entry.
    made: Mutex<Vec<(PathBuf, UndoId)>>,
}

impl Groups {
    /// Checks whether cgroups can be created on this host, without creating any.
    pub fn possible() -> Result<(), CgroupError> {
        ParentGroup::find().map(drop)
    }

    /// Creates a cgroup for each node, or none at all on error. Blocks on disk I/O.
    pub fn make(journal: &Journal, nodes: &[String]) -> Result<Groups, CgroupError> {
        let parent = ParentGroup::find()?;
        let name = run_dir_name(journal.marker());
        let mut folders = vec![parent.cpu.join(&name), parent.memory.join(&name)];
        folders.dedup();
        let mut groups = Groups {
            nodes: BTreeMap::new(),
            made: Mutex::default(),
        };
        let made = groups.make_in(journal, &parent, &folders, nodes);
        if let Err(error) = made {
            let _ = groups.clear(journal);
            return Err(error);
        }
        Ok(groups)
    }

    fn make_in(
        &mut self,
        journal: &Journal,
        parent: &ParentGroup,
        folders: &[PathBuf],
        nodes: &[String],
    ) -> Result<(), CgroupError> {
        if parent.version == Version::Two {
            enable(&parent.cpu)?;
        }
        for folder in folders {
            let undo = journal.record(Undo::Cgroup {
                path: folder.clone(),
            })?;
            let made = self.made.get_mut();
            made.unwrap_or_else(PoisonError::into_inner)
                .push((folder.clone(), undo));
            make(folder)?;
            if parent.version == Version::Two {
                enable(folder)?;
            }
            for node in nodes {
                make(&folder.join(node))?;
            }
        }
        // With cgroup v2, both controllers share one directory.
        match folders {
            [cpu, .., memory] => self.add_nodes(parent.version, cpu, memory, nodes),
            [both] => self.add_nodes(parent.version, both, both, nodes),
            [] => Ok(()),
        }
    }

    fn add_nodes(
        &mut self,
        version: Version,
        cpu: &Path,
        memory: &Path,
        nodes: &[String],
    ) -> Result<(), CgroupError> {
        for node in nodes {
            let group = Group {
                version,
                cpu: cpu.join(node),
                memory: memory.join(node),
            };
            // Read the counters once to detect missing kernel support before any node starts.
            group.allowance()?;
            group.oom_kills()?;
            self.nodes.insert(node.clone(), group);
        }
        Ok(())
    }

    pub(crate) fn of(&self, node: &str) -> Option<&Group> {
        self.nodes.get(node)
    }

    /// Removes the cgroups. The nodes must have exited. This is idempotent, and the undo entry of a cgroup that
    /// cannot be removed stays in the journal.
    pub fn clear(&self, journal: &Journal) -> Result<(), CgroupError> {
        let mut made = self.made.lock().unwrap_or_else(PoisonError::into_inner);
        while let Some((folder, undo)) = made.last() {
            remove(folder).map_err(|source| CgroupError::Io {
                what: "remove",
                path: folder.clone(),
                source,
            })?;
            journal.done(*undo)?;
            made.pop();
        }
        Ok(())
    }
}

fn run_dir_name(marker: &str) -> String {
    format!("{PREFIX}{marker}")
}

/// Returns whether the directory is named after the run with this marker.
pub(crate) fn belongs_to(folder: &Path, marker: &str) -> bool {
    folder
        .file_name()
        .is_some_and(|name| name == run_dir_name(marker).as_str())
}

/// Removes a run's cgroups if they exist. Retries for a while, since processes that have just exited may still be in
/// them.
pub(crate) fn remove(folder: &Path) -> io::Result<()> {
    let deadline = Instant::now() + EMPTY_WITHIN;
    let inner = match fs::read_dir(folder) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        inner => inner?,
    };
    let mut folders: Vec<_> = inner
        .filter_map(|entry| Some(entry.ok()?.path()))
        .filter(|path| path.is_dir())
        .collect();
    folders.push(folder.to_owned());
    for folder in folders {
        loop {
            match fs::remove_dir(&folder) {
                Ok(()) => break,
                Err(error) if error.kind() == io::ErrorKind::NotFound => break,
                Err(error) if Instant::now() > deadline => return Err(error),
                Err(_) => thread::sleep(TRY_AGAIN),
            }
        }
    }
    Ok(())
}

fn make(folder: &Path) -> Result<(), CgroupError> {
    fs::create_dir(folder).map_err(|source| CgroupError::Io {
        what: "create the control group",
        path: folder.to_owned(),
        source,
    })
}

/// Enables the CPU and memory controllers for the children of a v2 cgroup. They stay enabled after the run, because
/// disabling them would lift the limits of other runs.
fn enable(folder: &Path) -> Result<(), CgroupError> {
    let control = folder.join("cgroup.subtree_control");
    if parent::lists(&control) {
        return Ok(());
    }
    fs::write(&control, "+cpu +memory").map_err(|source| CgroupError::Io {
        what: "write to",
        path: control,
        source,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn recognizes_only_own_cgroup_directory() {
        let folder = Path::new("/sys/fs/cgroup/memory/keyquake-r1@7-9");
        assert!(belongs_to(folder, "r1@7-9"));
        assert!(!belongs_to(folder, "r1@7-8"));
        assert!(!belongs_to(Path::new("/sys/fs/cgroup/memory"), "r1@7-9"));
        assert!(remove(Path::new("/sys/fs/cgroup/nothing-of-ours")).is_ok());
    }
}
