//! The heal journal: each undo is written down before the run makes the thing.
//!
//! One file of JSON lines per run, `<dir>/<run>.jsonl`. Its first line names the owner (the suite's
//! process); then come `undo` lines, each on disk before the thing exists, and `done` lines once it
//! is gone. A run that ends clean removes its file, so [`crate::heal()`] finds only the journals of dead
//! runs.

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
/// The environment variable that names the node a process belongs to.
pub const NODE_VARIABLE: &str = "KEYQUAKE_NODE";
/// The version of the file format, in its first line.
pub(crate) const FORMAT: u32 = 1;

/// How to undo one thing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "kebab-case", deny_unknown_fields)]
pub enum Undo {
    /// Kill the processes of a node: those with the run's marker and this node's name in their
    /// environment. (A process id would not do: it is not known before the process is there.)
    Process { node: String },
    /// Remove the containers and networks with the run's marker as their label, and the sockets of
    /// their agents. The crate for the engine does it, by an [`Undoer`].
    Containers {
        /// The engine's address.
        engine: String,
        /// The folder of the sockets.
        sockets: PathBuf,
    },
    /// Remove the run's control groups, once the processes in them are gone.
    Cgroup {
        /// The folder; its name ends with the run's marker.
        path: PathBuf,
    },
    /// Unmount the run's disks, which have the run's marker in their name.
    Disks { folder: PathBuf },
}

/// Undoes things that another crate has made.
pub trait Undoer {
    /// Undoes a thing of the run with this marker. Returns a line for each undone thing; `None` for
    /// an undo that belongs to another crate.
    fn undo(&self, marker: &str, what: &Undo) -> Option<Result<Vec<String>, String>>;
}

/// Names one line of a journal.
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
    /// The process that a node was started as. Its environment, by which it is known, can't be read
    /// if its program has capabilities.
    Started {
        id: UndoId,
        process: GroupLeader,
    },
    Done {
        id: UndoId,
    },
}

/// A process that leads its group. The start time tells it from a later process of the same id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct GroupLeader {
    pub(crate) pid: u32,
    /// In clock ticks since the machine started.
    pub(crate) started: u64,
}

#[derive(Debug, thiserror::Error)]
pub enum JournalError {
    #[error("the heal journal {} can't be {done}: {source}; without it nothing may be started (check owner, mode and free space)", path.display())]
    Io {
        path: PathBuf,
        done: &'static str,
        source: io::Error,
    },
    #[error("there is a heal journal {} already: another run of this name is alive, or died and was not healed; run `keyquake heal`", path.display())]
    Exists { path: PathBuf },
    #[error("not everything of the run is undone, so its heal journal {} stays: {left}; run `keyquake heal` when the suite has ended", path.display())]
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
    /// Begins the journal of a run in `dir`, which is made if need be. The run's name must be new
    /// there.
    pub fn open(dir: &Path, run: &str) -> Result<Self, JournalError> {
        let path = dir.join(format!("{run}.jsonl"));
        let refuse = |done| {
            let path = path.clone();
            move |source| JournalError::Io { path, done, source }
        };
        fs::create_dir_all(dir).map_err(refuse("made"))?;
        let owner = Owner::this_process().map_err(refuse("given an owner"))?;
        // Unlike the run's name, this is unique on the machine: the name alone could appear under
        // two results roots at once.
        let marker = format!("{run}@{}-{}", owner.pid, owner.started);
        let first = Line::Owner {
            format: FORMAT,
            marker: marker.clone(),
            owner: owner.clone(),
        };
        // Written under another name first, so that the journal never appears without its owner.
        let temporary = dir.join(format!(".{run}.{}.new", owner.pid));
        let mut file = OpenOptions::new()
            .create(true)
            .append(true)
            .open(&temporary)
            .map_err(refuse("made"))?;
        append(&mut file, &first).map_err(refuse("written"))?;
        publish(&temporary, &path).map_err(|source| match source.kind() {
            io::ErrorKind::AlreadyExists => JournalError::Exists { path: path.clone() },
            _ => refuse("made")(source),
        })?;
        sync_dir(dir).map_err(refuse("made"))?;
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

    /// The value of [`RUN_VARIABLE`] in every process of this run.
    pub fn marker(&self) -> &str {
        &self.marker
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Writes an undo down; it is on disk when this returns, and only then may the thing be made.
    /// Waits for the disk: not for an async thread.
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

    /// Notes which process a node was started as, under the undo of that node. It needn't be on
    /// disk: no process outlives a crash of the machine.
    pub fn started(&self, id: UndoId, pid: u32) -> Result<(), JournalError> {
        let Ok(stat) = proc::stat(&format!("/proc/{pid}/stat")) else {
            // The process has ended already.
            return Ok(());
        };
        let process = GroupLeader {
            pid,
            started: stat.started,
        };
        let mut inner = self.inner.lock().unwrap_or_else(PoisonError::into_inner);
        write(&mut inner.file, &Line::Started { id, process })
            .map_err(|source| self.unwritable(source))
    }

    /// Kills the processes of a node, wherever they have gone. Gives those that are still there, and why.
    pub fn kill(&self, node: &str) -> io::Result<Vec<String>> {
        Ok(kill_marked(&self.marker, &Leaders::new(), |known| known == node)?.failed)
    }

    /// Notes that a thing is undone. After an error it would be undone once more, which does no
    /// harm.
    pub fn done(&self, id: UndoId) -> Result<(), JournalError> {
        let mut inner = self.inner.lock().unwrap_or_else(PoisonError::into_inner);
        inner.open.remove(&id);
        append(&mut inner.file, &Line::Done { id }).map_err(|source| self.unwritable(source))
    }

    /// The clean end: removes the file, unless an undo is left.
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
            Undo::Disks { folder } => write!(f, "disks in {}", folder.display()),
        }
    }
}

/// Gives a file its name, unless that is taken.
fn publish(temporary: &Path, path: &Path) -> io::Result<()> {
    let linked = fs::hard_link(temporary, path);
    match &linked {
        // A file system without hard links: the gap between the two calls is small.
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
    fn a_clean_run_leaves_no_file() {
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
    fn two_runs_of_one_name_are_refused() {
        let dir = tempfile::tempdir().unwrap();
        let _first = Journal::open(dir.path(), "r1").unwrap();
        let error = Journal::open(dir.path(), "r1").err().unwrap();
        assert!(matches!(error, JournalError::Exists { .. }));
        assert_eq!(
            fs::read_dir(dir.path()).unwrap().count(),
            1,
            "no half-made file is left"
        );
    }

    #[test]
    fn lines_stay_readable() {
        // The format on disk: what is written today must be healed tomorrow.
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
