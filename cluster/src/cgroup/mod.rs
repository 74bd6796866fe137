//! Cgroups that limit the CPU time and memory of nodes that run as processes.
//!
//! Each node runs in its own cgroup from its start, because memory stays charged to the cgroup that
//! allocated it. The cgroups are created under the directory `keyquake-<marker>`, after that directory has been
//! recorded in the heal journal.

mod group;
mod own;
mod parent;

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

pub(crate) use group::Group;
pub use own::OwnCgroup;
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
    created: Mutex<Vec<(PathBuf, UndoId)>>,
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
        let mut dirs = vec![parent.cpu.join(&name), parent.memory.join(&name)];
        dirs.dedup();
        let mut groups = Groups {
            nodes: BTreeMap::new(),
            created: Mutex::default(),
        };
        let result = groups.make_in(journal, &parent, &dirs, nodes);
        if let Err(error) = result {
            let _ = groups.clear(journal);
            return Err(error);
        }
        Ok(groups)
    }

    fn make_in(
        &mut self,
        journal: &Journal,
        parent: &ParentGroup,
        dirs: &[PathBuf],
        nodes: &[String],
    ) -> Result<(), CgroupError> {
        if parent.version == Version::Two {
            enable(&parent.cpu)?;
        }
        for dir in dirs {
            let undo = journal.record(Undo::Cgroup { path: dir.clone() })?;
            let created = self.created.get_mut();
            created
                .unwrap_or_else(PoisonError::into_inner)
                .push((dir.clone(), undo));
            make(dir)?;
            if parent.version == Version::Two {
                enable(dir)?;
            }
            for node in nodes {
                make(&dir.join(node))?;
            }
        }
        // With cgroup v2, both controllers share one directory.
        match dirs {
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

    /// Removes the cgroups. The nodes must have exited. This is idempotent. If a cgroup cannot be removed, its undo
    /// entry stays in the journal.
    pub fn clear(&self, journal: &Journal) -> Result<(), CgroupError> {
        let mut created = self.created.lock().unwrap_or_else(PoisonError::into_inner);
        while let Some((dir, undo)) = created.last() {
            remove(dir).map_err(|source| CgroupError::Io {
                what: "remove",
                path: dir.clone(),
                source,
            })?;
            journal.done(*undo)?;
            created.pop();
        }
        Ok(())
    }
}

fn run_dir_name(marker: &str) -> String {
    format!("{PREFIX}{marker}")
}

/// Returns whether the directory's name identifies it as a cgroup of the run with this marker.
pub(crate) fn belongs_to(dir: &Path, marker: &str) -> bool {
    dir.file_name()
        .is_some_and(|name| name == run_dir_name(marker).as_str())
}

/// Removes a run's cgroups if they exist. Retries for a while, since processes that have just exited may still be in
/// them.
pub(crate) fn remove(dir: &Path) -> io::Result<()> {
    let deadline = Instant::now() + EMPTY_WITHIN;
    let inner = match fs::read_dir(dir) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        inner => inner?,
    };
    let mut dirs: Vec<_> = inner
        .filter_map(|entry| Some(entry.ok()?.path()))
        .filter(|path| path.is_dir())
        .collect();
    dirs.push(dir.to_owned());
    for dir in dirs {
        loop {
            match fs::remove_dir(&dir) {
                Ok(()) => break,
                Err(error) if error.kind() == io::ErrorKind::NotFound => break,
                Err(error) if Instant::now() > deadline => return Err(error),
                Err(_) => thread::sleep(TRY_AGAIN),
            }
        }
    }
    Ok(())
}

fn make(dir: &Path) -> Result<(), CgroupError> {
    fs::create_dir(dir).map_err(|source| CgroupError::Io {
        what: "create the control group",
        path: dir.to_owned(),
        source,
    })
}

/// Enables the CPU and memory controllers for the children of a v2 cgroup. They stay enabled after the run, because
/// disabling them would lift the limits of other runs.
fn enable(dir: &Path) -> Result<(), CgroupError> {
    let control = dir.join("cgroup.subtree_control");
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
        let dir = Path::new("/sys/fs/cgroup/memory/keyquake-r1@7-9");
        assert!(belongs_to(dir, "r1@7-9"));
        assert!(!belongs_to(dir, "r1@7-8"));
        assert!(!belongs_to(Path::new("/sys/fs/cgroup/memory"), "r1@7-9"));
        assert!(remove(Path::new("/sys/fs/cgroup/nothing-of-ours")).is_ok());
    }
}
