//! The heal journal, which records how to undo each resource before the run creates it.
//!
//! Each run has one JSON Lines file, `<dir>/<run>.jsonl`. The first line identifies the owner, which is keyquake's
//! process. An `undo` line is synced before a resource is created, and a `done` line is added once it is gone. A run
//! that finishes cleanly removes its file, so [`crate::heal()`] only has to clean up after dead runs.

mod owner;
mod processes;

use std::collections::BTreeMap;
use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};

use serde::{Deserialize, Serialize};

pub use owner::Owner;
pub(crate) use owner::OwnerState;
pub(crate) use processes::{Leaders, kill_marked};

use crate::proc;

/// The environment variable that marks every process of a run.
pub const RUN_VARIABLE: &str = "KEYQUAKE_RUN";
/// The environment variable that identifies the node that a process belongs to.
pub const NODE_VARIABLE: &str = "KEYQUAKE_NODE";
/// The version of the file format, which is stored in the first line.
pub(crate) const FORMAT: u32 = 1;

/// How to clean up one resource.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "kebab-case", deny_unknown_fields)]
pub enum Undo {
    /// Kills the processes that have the run's marker and this node's name in their environment. The undo entry cannot
    /// contain a PID because it is written before the process exists.
    Process { node: String },
    /// Removes the containers and networks that are labeled with the run's marker, and the sockets of their agents.
    /// The Docker crate implements this as an [`Undoer`].
    Containers {
        /// The address of the container engine.
        engine: String,
        /// The directory that holds the sockets.
        sockets: PathBuf,
    },
    /// Removes the run's cgroups once their processes have exited.
    Cgroup {
        /// The cgroup directory, whose name ends with the run's marker.
        path: PathBuf,
    },
    /// Unmounts the run's disks, which have the run's marker in their source name, and keeps their files.
    Disks { folder: PathBuf },
}

/// Cleans up resources that another crate has created.
pub trait Undoer {
    /// Cleans up a resource of the run with this marker. Returns a description of each removed item, or `None` if the
    /// entry belongs to another crate.
    fn undo(&self, marker: &str, what: &Undo) -> Option<Result<Vec<String>, String>>;
}

/// Identifies an undo entry in a journal.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct UndoId(u64);

#[derive(Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Line {
    Owner {
        format: u32,
        marker: String,
        owner: Owner,
    },
    Undo {
        id: UndoId,
        what: Undo,
    },
    /// Records a node's initial process. Nodes are normally identified by their environment, but the environment is
    /// unreadable if the binary has file capabilities.
    Started {
        id: UndoId,
        process: GroupLeader,
    },
    Done {
        id: UndoId,
    },
}

/// A process group leader. The start time distinguishes it from a later process with the same PID.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct GroupLeader {
    pub(crate) pid: u32,
    /// The start time in clock ticks since boot.
    pub(crate) started: u64,
}

#[derive(Debug, thiserror::Error)]
pub enum JournalError {
    #[error(
        "the heal journal {} (a list of resources to clean up) can't be {done}: {source}; a run cannot start without \
         it, so check its owner and mode, and the free disk space",
        path.display()
    )]
    Io {
        path: PathBuf,
        done: &'static str,
        source: io::Error,
    },
    #[error(
        "the heal journal {} (a list of resources to clean up) already exists, so another run with this name is \
         either still running or died without cleaning up; run `keyquake heal`",
        path.display()
    )]
    Exists { path: PathBuf },
    #[error(
        "some resources of the run were not cleaned up ({left}) and are still listed in {}; run \
         `keyquake heal` after keyquake has exited",
        path.display()
    )]
    NotDone { path: PathBuf, left: String },
}

pub struct Journal {
    path: PathBuf,
    marker: String,
    inner: Mutex<Inner>,
}

struct Inner {
    file: File,
    next: u64,
    open: BTreeMap<UndoId, Undo>,
}

impl Journal {
    /// Creates the journal of a run in `dir`, creating the directory if needed. Fails if `dir` already has a journal
    /// for a run with this name.
    pub fn open(dir: &Path, run: &str) -> Result<Self, JournalError> {
        let path = dir.join(format!("{run}.jsonl"));
        let refuse = |done| {
            let path = path.clone();
            move |source| JournalError::Io { path, done, source }
        };
        fs::create_dir_all(dir).map_err(refuse("created"))?;
        let owner = Owner::this_process().map_err(refuse("assigned an owner"))?;
        // The marker must be unique on the host. The run name alone is not unique, since concurrent runs with different
        // results directories can have the same name.
        let marker = format!("{run}@{}-{}", owner.pid, owner.started);
        let first = Line::Owner {
            format: FORMAT,
            marker: marker.clone(),
            owner: owner.clone(),
        };
        // Write to a temporary name first, so that the journal never appears without its owner line.
        let temporary = dir.join(format!(".{run}.{}.new", owner.pid));
        let mut file = OpenOptions::new()
            .create(true)
            .append(true)
            .open(&temporary)
            .map_err(refuse("created"))?;
        append(&mut file, &first).map_err(refuse("written"))?;
        publish(&temporary, &path).map_err(|source| match source.kind() {
            io::ErrorKind::AlreadyExists => JournalError::Exists { path: path.clone() },
            _ => refuse("created")(source),
        })?;
        sync_dir(dir).map_err(refuse("created"))?;
        let inner = Mutex::new(Inner {
            file,
            next: 0,
            open: BTreeMap::new(),
        });
        Ok(Self {
            path,
            marker,
            inner,
        })
    }

    /// Returns the run's marker, a string that identifies the run on this host. Every process of the run has it in the
    /// environment variable [`RUN_VARIABLE`].
    pub fn marker(&self) -> &str {
        &self.marker
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Appends an undo entry and syncs it. The resource may be created only after this returns.
    ///
    /// This blocks on disk I/O, so do not call it on an async thread.
    pub fn record(&self, what: Undo) -> Result<UndoId, JournalError> {
        let mut inner = self.inner.lock().unwrap_or_else(PoisonError::into_inner);
        let id = UndoId(inner.next);
        inner.next += 1;
        append(
            &mut inner.file,
            &Line::Undo {
                id,
                what: what.clone(),
            },
        )
        .map_err(|source| self.unwritable(source))?;
        inner.open.insert(id, what);
        Ok(id)
    }

    /// Records a node's initial process under the node's undo entry. The line is not synced because no process survives
    /// a host crash.
    pub fn started(&self, id: UndoId, pid: u32) -> Result<(), JournalError> {
        let Ok(stat) = proc::stat(pid) else {
            // The process has already exited.
            return Ok(());
        };
        let process = GroupLeader {
            pid,
            started: stat.starttime,
        };
        let mut inner = self.inner.lock().unwrap_or_else(PoisonError::into_inner);
        write(&mut inner.file, &Line::Started { id, process })
            .map_err(|source| self.unwritable(source))
    }

    /// Kills all processes of a node, even those that have left its process group. Returns the processes that could not
    /// be killed, each with the reason.
    pub fn kill(&self, node: &str) -> io::Result<Vec<String>> {
        Ok(kill_marked(&self.marker, &Leaders::new(), |known| known == node)?.failed)
    }

    /// Marks an entry as undone. If this fails, the cleanup is repeated later, which is harmless.
    pub fn done(&self, id: UndoId) -> Result<(), JournalError> {
        let mut inner = self.inner.lock().unwrap_or_else(PoisonError::into_inner);
        inner.open.remove(&id);
        append(&mut inner.file, &Line::Done { id }).map_err(|source| self.unwritable(source))
    }

    /// Removes the journal at the end of a run. Fails if any entry has not been undone.
    pub fn finish(&self) -> Result<(), JournalError> {
        let inner = self.inner.lock().unwrap_or_else(PoisonError::into_inner);
        if !inner.open.is_empty() {
            let left = inner
                .open
                .values()
                .map(ToString::to_string)
                .collect::<Vec<_>>()
                .join(", ");
            return Err(JournalError::NotDone {
                path: self.path.clone(),
                left,
            });
        }
        fs::remove_file(&self.path).map_err(|source| JournalError::Io {
            path: self.path.clone(),
            done: "removed",
            source,
        })
    }

    /// Kills the run's processes that have left their node's process group, as daemons do. Call this once all nodes
    /// have exited.
    pub fn kill_daemons(&self) -> io::Result<()> {
        let kills = kill_marked(&self.marker, &Leaders::new(), |_| true)?;
        if !kills.failed.is_empty() {
            return Err(io::Error::other(kills.failed.join("; ")));
        }
        // A start that was cancelled has left its entry open.
        let mut inner = self.inner.lock().unwrap_or_else(PoisonError::into_inner);
        (inner.open).retain(|_, what| !matches!(what, Undo::Process { .. }));
        Ok(())
    }

    fn unwritable(&self, source: io::Error) -> JournalError {
        JournalError::Io {
            path: self.path.clone(),
            done: "written",
            source,
        }
    }
}

impl std::fmt::Display for Undo {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Undo::Process { node } => write!(f, "processes of {node}"),
            Undo::Containers { engine, .. } => write!(f, "containers and networks of {engine}"),
            Undo::Cgroup { path } => write!(f, "control groups in {}", path.display()),
            Undo::Disks { folder: dir } => write!(f, "disks in {}", dir.display()),
        }
    }
}

/// Moves `temporary` to `path` unless `path` already exists.
fn publish(temporary: &Path, path: &Path) -> io::Result<()> {
    let linked = fs::hard_link(temporary, path);
    match &linked {
        // The file system has no hard links. Checking and then renaming is racy, but the window is small.
        Err(error) if error.kind() != io::ErrorKind::AlreadyExists && !path.exists() => {
            fs::rename(temporary, path)
        }
        _ => {
            fs::remove_file(temporary)?;
            linked
        }
    }
}

fn append(file: &mut File, line: &Line) -> io::Result<()> {
    write(file, line)?;
    file.sync_data()
}

fn write(file: &mut File, line: &Line) -> io::Result<()> {
    let mut text = serde_json::to_vec(line)?;
    text.push(b'\n');
    file.write_all(&text)
}

fn sync_dir(dir: &Path) -> io::Result<()> {
    File::open(dir)?.sync_all()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn process(node: &str) -> Undo {
        Undo::Process { node: node.into() }
    }

    #[test]
    fn clean_run_removes_journal() {
        let dir = tempfile::tempdir().unwrap();
        let journal = Journal::open(&dir.path().join("deep"), "r1").unwrap();
        let id = journal.record(process("n1")).unwrap();
        let error = journal.finish().unwrap_err().to_string();
        assert!(
            error.contains("processes of n1") && error.contains("keyquake heal"),
            "{error}"
        );
        journal.done(id).unwrap();
        journal.finish().unwrap();
        assert_eq!(fs::read_dir(dir.path().join("deep")).unwrap().count(), 0);
    }

    #[test]
    fn rejects_duplicate_run_name() {
        let dir = tempfile::tempdir().unwrap();
        let _first = Journal::open(dir.path(), "r1").unwrap();
        let error = Journal::open(dir.path(), "r1").err().unwrap();
        assert!(matches!(error, JournalError::Exists { .. }));
        assert_eq!(
            fs::read_dir(dir.path()).unwrap().count(),
            1,
            "the temporary file was not removed"
        );
    }

    #[test]
    fn on_disk_format_is_stable() {
        // Later versions must be able to heal journals that this version writes.
        let line = Line::Undo {
            id: UndoId(3),
            what: process("n2"),
        };
        let text = r#"{"undo":{"id":3,"what":{"kind":"process","node":"n2"}}}"#;
        assert_eq!(serde_json::to_string(&line).unwrap(), text);
        assert_eq!(serde_json::from_str::<Line>(text).unwrap(), line);
        let line = Line::Started {
            id: UndoId(3),
            process: GroupLeader {
                pid: 71,
                started: 905,
            },
        };
        let text = r#"{"started":{"id":3,"process":{"pid":71,"started":905}}}"#;
        assert_eq!(serde_json::to_string(&line).unwrap(), text);
        assert_eq!(serde_json::from_str::<Line>(text).unwrap(), line);
        let what = Undo::Containers {
            engine: "unix:///var/run/docker.sock".into(),
            sockets: "/r/agents".into(),
        };
        let text =
            r#"{"kind":"containers","engine":"unix:///var/run/docker.sock","sockets":"/r/agents"}"#;
        assert_eq!(serde_json::to_string(&what).unwrap(), text);
        let what = Undo::Cgroup {
            path: "/sys/fs/cgroup/memory/keyquake-r@1-2".into(),
        };
        let text = r#"{"kind":"cgroup","path":"/sys/fs/cgroup/memory/keyquake-r@1-2"}"#;
        assert_eq!(serde_json::to_string(&what).unwrap(), text);
        let what = Undo::Disks {
            folder: "/r/disks".into(),
        };
        let text = r#"{"kind":"disks","folder":"/r/disks"}"#;
        assert_eq!(serde_json::to_string(&what).unwrap(), text);
    }
}
