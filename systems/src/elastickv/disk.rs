//! Saves, restores and tampers with the files of a stopped node.
//!
//! Copies are stored in `saved/<id>` in the run directory. `kept` holds the files that a plan saved, and `before` holds
//! the originals of the files that were last tampered with. Undoing restores only the tampered files, because restoring
//! the others would drop log entries that the node has acknowledged in the meantime. A node's directories are never
//! recreated, because they may be mounted in a container. Only their contents are replaced.

mod raft_files;

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use keyquake_cluster::NodeSpec;
use keyquake_operator::Tamper;
use serde_json::Value;
use sha2::{Digest, Sha256};
use walkdir::WalkDir;

pub use raft_files::RaftFiles;
use raft_files::newest_snapshot;

use super::encryption::KeyFiles;
use super::encryption::files::run_dir;
use crate::dir::clear;

const SAVED: &str = "saved";
const KEPT: &str = "kept";
const BEFORE: &str = "before";
/// The two subdirectories of every copy.
const DATA: &str = "data";
const KEYS: &str = "keys";
/// The file that holds a summary of the Raft log right after tampering. It is stored in the `before` directory, next to
/// the copy of the data.
const LOG: &str = "log";
/// The second highest 16-bit epoch. Each start increments the epoch, so a node with this epoch can start exactly once
/// more.
const EPOCH_NEAR: u64 = 0xFFFE;
const EPOCH_LAST: u64 = 0xFFFF;

pub struct NodeFiles {
    data: PathBuf,
    keys: PathBuf,
    sidecar: PathBuf,
    run: PathBuf,
    id: String,
}

impl NodeFiles {
    pub fn of(node: &NodeSpec) -> Self {
        let run = run_dir(&node.data_dir).to_owned();
        let sidecar = KeyFiles::of_run(&run).sidecar(&node.id);
        Self {
            data: node.data_dir.clone(),
            keys: sidecar.parent().unwrap_or(&run).to_owned(),
            sidecar,
            run,
            id: node.id.clone(),
        }
    }

    fn copy(&self, of: &str, which: &str) -> PathBuf {
        self.run.join(SAVED).join(of).join(which)
    }

    /// Saves a copy of the data and the sidecar, replacing any earlier copy.
    pub fn save(&self) -> Result<String, String> {
        let kept = self.copy(&self.id, KEPT);
        let bytes = self.keep(&kept)?;
        Ok(format!("copied {} bytes from {}", bytes, self.id))
    }

    fn keep(&self, to: &Path) -> Result<u64, String> {
        let copied = replace(&to.join(DATA), &self.data)
            .and_then(|data| Ok(data + replace_keys(&to.join(KEYS), &self.keys)?));
        copied.map_err(|error| format!("failed to copy {} to {}: {error}", self.id, to.display()))
    }

    /// Backs up the files that are about to be tampered with.
    fn keep_before(&self, what: &[Tamper]) -> Result<(), String> {
        let before = self.copy(&self.id, BEFORE);
        let removed = match fs::remove_dir_all(&before) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            _ => Ok(()),
        };
        let kept = removed.and_then(|()| {
            if what.iter().any(changes_data) {
                replace(&before.join(DATA), &self.data)
            } else {
                Ok(0)
            }
        });
        kept.and_then(|_| replace_keys(&before.join(KEYS), &self.keys))
            .map_err(|error| {
                let to = before.display();
                format!("failed to copy {} to {to}: {error}", self.id)
            })?;
        Ok(())
    }

    /// Records a summary of the Raft log after tampering, so that `undo` can detect entries that were written later.
    fn note_log(&self) -> Result<(), String> {
        let file = self.copy(&self.id, BEFORE).join(LOG);
        let log = RaftFiles::of(&self.data)?.summary();
        fs::write(&file, log).map_err(|error| format!("{}: {error}", file.display()))
    }

    /// Restores the files that were last tampered with.
    fn undo(&self) -> Result<String, String> {
        let (id, before) = (&self.id, self.copy(&self.id, BEFORE));
        if !before.exists() {
            return Err(format!("nothing to undo: {id} has not been tampered with"));
        }
        if !before.join(DATA).exists() {
            let copied = replace_keys(&self.keys, &before.join(KEYS));
            copied.map_err(|error| format!("failed to restore the sidecar of {id}: {error}"))?;
            return Ok(format!("restored the sidecar of {id}"));
        }
        let left = fs::read_to_string(before.join(LOG)).unwrap_or_default();
        if RaftFiles::of(&self.data)?.summary() != left {
            return Ok(format!(
                "did not restore the data and sidecar of {id}, because that would lose log entries written since \
                 the tampering"
            ));
        }
        self.put_back(&before)?;
        Ok(format!("restored the data and sidecar of {id}"))
    }

    fn put_back(&self, from: &Path) -> Result<u64, String> {
        let copied = replace(&self.data, &from.join(DATA))
            .and_then(|data| Ok(data + replace_keys(&self.keys, &from.join(KEYS))?));
        copied.map_err(|error| {
            format!(
                "failed to restore {} from {} ({error}); add a `save` step for the node first",
                self.id,
                from.display()
            )
        })
    }

    /// Applies the modifications in order and returns a description of each. `from` is the source node for a clone.
    /// [`Tamper::Undone`] restores the previous files.
    pub fn tamper(&self, what: &[Tamper], from: Option<&str>) -> Result<Vec<String>, String> {
        let is_new = what.first().is_some_and(|first| *first != Tamper::Undone);
        if is_new {
            self.keep_before(what)?;
        }
        let done = what.iter().map(|tamper| self.once(*tamper, from)).collect();
        if is_new && what.iter().any(changes_data) {
            self.note_log()?;
        }
        done
    }

    fn once(&self, what: Tamper, from: Option<&str>) -> Result<String, String> {
        let (id, sidecar) = (&self.id, self.sidecar.display());
        let kept = self.copy(id, KEPT);
        let io = |error: io::Error| format!("{sidecar}: {error}");
        Ok(match what {
            Tamper::SidecarRemoved => {
                fs::remove_file(&self.sidecar).map_err(io)?;
                format!("removed {sidecar}")
            }
            Tamper::SidecarOlder => {
                let older = kept.join(KEYS).join(file_name(&self.sidecar));
                if kept.exists() && !older.exists() && !self.sidecar.exists() {
                    return Ok("neither the node nor its saved copy has a sidecar".to_owned());
                }
                if kept.exists() && !older.exists() {
                    fs::remove_file(&self.sidecar).map_err(io)?;
                    return Ok(format!(
                        "removed {sidecar}, because there was none when the node was saved"
                    ));
                }
                fs::copy(&older, &self.sidecar).map_err(|error| {
                    let older = older.display();
                    format!(
                        "cannot restore {older}: {error}; add an earlier `save` step for this node"
                    )
                })?;
                format!("replaced {sidecar} with the saved copy")
            }
            Tamper::SidecarCorrupt => {
                let mut bytes = fs::read(&self.sidecar).map_err(io)?;
                // NUL is never valid inside a JSON token, and 16 bytes are too many to fit between two tokens.
                let middle = bytes.len() / 2;
                let end = bytes.len().min(middle + 16);
                bytes[middle..end].fill(0);
                fs::write(&self.sidecar, bytes).map_err(io)?;
                format!("overwrote bytes {middle} to {end} of {sidecar}")
            }
            Tamper::SidecarEpochLast => self.set_epoch(EPOCH_LAST)?,
            Tamper::SidecarEpochNear => self.set_epoch(EPOCH_NEAR)?,
            Tamper::SidecarCutover => self.edit(|sidecar| {
                let field = "raft_envelope_cutover_index";
                let index = sidecar.get(field).and_then(Value::as_u64).unwrap_or(0);
                let lower = index.checked_sub(1).ok_or(
                    "the sidecar has no cutover index, because Raft log encryption is not enabled",
                )?;
                if newest_snapshot(&self.data)?.is_none_or(|snapshot| snapshot < index) {
                    return Err(format!(
                        "{id} has taken no snapshot since the cutover at index {index}, so it could not detect the \
                         change; run the step later, or lower `snapshot-every`"
                    ));
                }
                sidecar[field] = lower.into();
                Ok(format!(
                    "lowered the sidecar's Raft log cutover index from {index} to {lower}"
                ))
            })?,
            Tamper::DataOlder => {
                self.put_back(&kept)?;
                format!("replaced the data and sidecar of {id} with the saved copy")
            }
            Tamper::DataCloned => {
                let from =
                    from.ok_or("no saved node to clone; add a `save` step for the source node")?;
                self.put_back(&self.copy(from, KEPT))?;
                format!("replaced the data and sidecar of {id} with the saved copy of {from}")
            }
            Tamper::DataWiped => {
                let wiped = clear(&self.data).and_then(|()| clear(&self.keys));
                wiped.map_err(|error| format!("failed to wipe {id}: {error}"))?;
                format!("removed the data and sidecar of {id}")
            }
            Tamper::Undone => self.undo()?,
        })
    }

    fn set_epoch(&self, epoch: u64) -> Result<String, String> {
        self.edit(|sidecar| {
            let active = sidecar.pointer("/active/storage").and_then(Value::as_u64);
            let key = active
                .filter(|&key| key != 0)
                .ok_or("the sidecar has no active storage key")?;
            let row = sidecar.pointer_mut(&format!("/keys/{key}"));
            row.ok_or("the active storage key is missing from the sidecar's keys")?["local_epoch"] =
                epoch.into();
            Ok(format!("set the epoch of key {key} to {epoch}"))
        })
    }

    /// Modifies some fields of the sidecar and preserves the others.
    fn edit(
        &self,
        change: impl FnOnce(&mut Value) -> Result<String, String>,
    ) -> Result<String, String> {
        let file = self.sidecar.display();
        let text = fs::read(&self.sidecar).map_err(|error| format!("{file}: {error}"))?;
        let mut sidecar: Value =
            serde_json::from_slice(&text).map_err(|error| format!("{file}: {error}"))?;
        let done = change(&mut sidecar).map_err(|error| format!("{file}: {error}"))?;
        // Remove the checksum. Otherwise, the reference store would reject the edited file as corrupt before it reaches
        // the startup check that is being tested.
        if let Some(fields) = sidecar.as_object_mut() {
            fields.remove("crc32c");
        }
        let text = serde_json::to_vec_pretty(&sidecar).map_err(|error| error.to_string())?;
        fs::write(&self.sidecar, text).map_err(|error| format!("{file}: {error}"))?;
        Ok(format!("{file}: {done}"))
    }

    /// Returns the names, sizes and digests of all files in the sidecar's directory.
    pub fn fingerprint(&self) -> Result<String, String> {
        let dir = self.keys.display();
        let mut files = Vec::new();
        let entries = match fs::read_dir(&self.keys) {
            Ok(entries) => entries,
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                return Ok(format!("{dir} does not exist"));
            }
            Err(error) => return Err(format!("{dir}: {error}")),
        };
        for entry in entries {
            let path = entry.map_err(|error| format!("{dir}: {error}"))?.path();
            let bytes = fs::read(&path).map_err(|error| format!("{}: {error}", path.display()))?;
            let digest = hex::encode(&Sha256::digest(&bytes)[..8]);
            files.push(format!(
                "{} ({} bytes, SHA-256 {digest}…)",
                file_name(&path),
                bytes.len()
            ));
        }
        files.sort();
        Ok(format!("{dir} contains [{}]", files.join(", ")))
    }
}

/// Returns true if the tampering changes more than the sidecar.
fn changes_data(what: &Tamper) -> bool {
    use Tamper::{DataCloned, DataOlder, DataWiped};
    matches!(what, DataOlder | DataCloned | DataWiped)
}

fn file_name(path: &Path) -> String {
    path.file_name()
        .map_or_else(String::new, |name| name.to_string_lossy().into_owned())
}

/// Replaces the contents of `to` with those of `from`, and returns the number of bytes copied.
fn replace(to: &Path, from: &Path) -> io::Result<u64> {
    // List the source first, so that nothing is deleted if it is missing.
    let entries = WalkDir::new(from).min_depth(1).into_iter();
    let entries = entries.collect::<Result<Vec<_>, _>>()?;
    fs::create_dir_all(to)?;
    clear(to)?;
    let mut bytes = 0;
    for entry in entries {
        let source = entry.path();
        let target = to.join(source.strip_prefix(from).map_err(io::Error::other)?);
        if entry.file_type().is_dir() {
            fs::create_dir(target)?;
        } else {
            // Most of a log segment is preallocated zeros.
            keyquake_audit::copy_sparse(source, &target)?;
            let metadata = source.metadata()?;
            fs::set_permissions(&target, metadata.permissions())?;
            bytes += metadata.len();
        }
    }
    Ok(bytes)
}

/// Like [`replace`], but for the sidecar directory, which does not exist in a run without keys.
fn replace_keys(to: &Path, from: &Path) -> io::Result<u64> {
    if from.exists() {
        replace(to, from)
    } else {
        clear(to).map(|()| 0)
    }
}

#[cfg(test)]
mod tests;
