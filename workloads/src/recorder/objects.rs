//! Writes the histories of objects other than registers and lists.
//!
//! Each workload has a JSON Lines file in Jepsen's format, which any checker of such histories can read.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::fs::{self, OpenOptions};
use std::io::{self, BufWriter, Write};
use std::path::PathBuf;

use elle_rs::history::{Kind, words};
use keyquake_record::{REVISION_LOG, RevisionLine};
use serde_json::json;

use super::{HISTORIES, object_history};
use crate::object::ObjectAction;

/// An invocation or completion that does not yet have an index and timestamp.
pub(crate) struct ObjectRecord {
    pub workload: u16,
    pub process: u32,
    pub kind: Kind,
    pub action: ObjectAction,
    pub node: Option<u16>,
    /// The name of the store command.
    pub command: Option<String>,
    pub error: Option<String>,
}

/// An invocation or completion with its index and timestamp.
pub(super) struct ObjectEntry {
    pub index: u64,
    pub time_ns: u64,
    pub record: ObjectRecord,
}

impl ObjectEntry {
    fn to_line(&self) -> String {
        let record = &self.record;
        let (kind, value) = match record.kind {
            Kind::Invoke => ("invoke", record.action.invocation_value()),
            Kind::Ok => ("ok", record.action.completion_value()),
            Kind::Fail => ("fail", record.action.invocation_value()),
            Kind::Info => ("info", record.action.invocation_value()),
        };
        let mut line = json!({
            "index": self.index,
            "time": self.time_ns,
            "process": record.process,
            "type": kind,
            "f": record.action.name(),
            "value": value,
        });
        if let Some(key) = record.action.key() {
            line["key"] = json!(key);
        }
        if let Some(lifetime_ms) = record.action.lifetime_field() {
            line["lifetime-ms"] = json!(lifetime_ms);
        }
        if let Some(node) = record.node {
            line["node"] = json!(words::node(node).to_string());
        }
        if let Some(command) = &record.command {
            line["command"] = json!(command);
        }
        if let ObjectAction::Scripted {
            deviation: Some(deviation),
            ..
        } = &record.action
        {
            line["deviation"] = json!(deviation);
        }
        if let Some(error) = &record.error {
            line["error"] = json!(error);
        }
        line.to_string()
    }
}

/// The history files and the revision log, each of which is created on its first entry.
pub(super) struct ObjectFiles {
    run_dir: Option<PathBuf>,
    /// The files by workload index. The revision log belongs to no workload.
    files: BTreeMap<Option<u16>, BufWriter<fs::File>>,
}

impl ObjectFiles {
    pub fn of_run(run_dir: Option<PathBuf>) -> Self {
        let files = BTreeMap::new();
        ObjectFiles { run_dir, files }
    }

    pub fn append(&mut self, entry: &ObjectEntry) -> io::Result<()> {
        self.write_line(Some(entry.record.workload), &entry.to_line())
    }

    pub fn append_revision(&mut self, line: &RevisionLine) -> io::Result<()> {
        self.write_line(None, &line.to_json()?)
    }

    fn write_line(&mut self, workload: Option<u16>, line: &str) -> io::Result<()> {
        let file = match self.files.entry(workload) {
            Entry::Occupied(file) => file.into_mut(),
            Entry::Vacant(vacant) => {
                let Some(run_dir) = &self.run_dir else {
                    return Err(io::Error::other(
                        "cannot create a workload's history file, because the recorder has no run directory",
                    ));
                };
                let dir = run_dir.join(HISTORIES);
                fs::create_dir_all(&dir)?;
                let path = match workload {
                    Some(workload) => dir.join(object_history(workload)),
                    None => run_dir.join(REVISION_LOG),
                };
                let file = OpenOptions::new().write(true).create_new(true).open(path)?;
                vacant.insert(BufWriter::new(file))
            }
        };
        writeln!(file, "{line}")
    }

    pub fn flush(&mut self) -> io::Result<()> {
        self.files.values_mut().try_for_each(BufWriter::flush)
    }

    pub fn finish(mut self) -> io::Result<()> {
        self.flush()?;
        self.files
            .values()
            .try_for_each(|file| file.get_ref().sync_all())
    }
}
