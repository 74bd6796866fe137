//! Checks whether a directory tree is a possible state of the disk after a power loss.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs::{self, File, Metadata};
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use crate::file_system::FileSystem;
use crate::lock::lock;
use crate::node::Nodes;
use crate::unsynced::Unsynced;

fn entries(dir: &Path) -> io::Result<BTreeMap<OsString, Metadata>> {
    let entry = |entry: io::Result<fs::DirEntry>| {
        let entry = entry?;
        Ok((entry.file_name(), entry.metadata()?))
    };
    fs::read_dir(dir)?.map(entry).collect()
}

/// Checks whether a power loss could leave the tree at `found`, assuming that the journal was committed up to change
/// `journal`. The disk's directories must already be rolled back to that change.
pub fn trees(
    nodes: &Nodes,
    file_system: FileSystem,
    journal: u64,
    found: &Path,
) -> io::Result<Result<(), String>> {
    let all_durable = Unsynced::default();
    let mut dirs = vec![(nodes.root.own_path(), found.to_owned())];
    while let Some((own, found)) = dirs.pop() {
        let (own_entries, found_entries) = (entries(&own)?, entries(&found)?);
        if !own_entries.keys().eq(found_entries.keys()) {
            let names = |entries: &BTreeMap<OsString, _>| format!("{:?}", entries.keys());
            return Ok(Err(format!(
                "{} has the entries {}, expected {}",
                found.display(),
                names(&found_entries),
                names(&own_entries)
            )));
        }
        for ((name, own_metadata), found_metadata) in own_entries.iter().zip(found_entries.values())
        {
            let (own, found) = (own.join(name), found.join(name));
            let wrong = |what: &str| Ok(Err(format!("{} {what}", found.display())));
            let kind = own_metadata.file_type();
            if kind != found_metadata.file_type() {
                return wrong("does not have the expected file type");
            } else if kind.is_dir() {
                dirs.push((own, found));
            } else if kind.is_symlink() && fs::read_link(&own)? != fs::read_link(&found)? {
                return wrong("does not have the expected link target");
            } else if kind.is_file() {
                let node = nodes.get(own_metadata.ino()).ok();
                let unsynced = node.as_ref().map(|node| lock(&node.unsynced));
                let (own, found) = (File::open(&own)?, File::open(&found)?);
                let unsynced = unsynced.as_deref().unwrap_or(&all_durable);
                let left = unsynced.may_leave(&own, file_system, journal, &found)?;
                if let Err(reason) = left {
                    return wrong(&reason);
                }
            }
        }
    }
    Ok(Ok(()))
}
