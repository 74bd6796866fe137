//! `evidence/layout.json`: the holes and hard links that a run's files had before the run was packed.

use std::collections::HashMap;
use std::ops::Range;
use std::os::unix::fs::MetadataExt;
use std::path::{Component, Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::{fs, io};

use serde::{Deserialize, Serialize};

pub(super) const LAYOUT_FILE: &str = "evidence/layout.json";
pub(super) const EXTENTS_DIR: &str = "evidence/extents";
/// The directories of a run that contain files of the store.
pub(super) const STORE_DIRS: [&str; 2] = ["nodes", "evidence"];

#[derive(Serialize, Deserialize)]
pub(super) struct Layout {
    pub files: Vec<FileLayout>,
}

/// One inode that had holes or several hard links. Paths are relative to the run directory.
#[derive(Serialize, Deserialize)]
pub(super) struct FileLayout {
    pub path: PathBuf,
    /// The other paths of the inode.
    pub links: Vec<PathBuf>,
    /// The original length.
    pub bytes: u64,
    /// The ranges that were not holes, in order.
    pub data: Vec<Range<u64>>,
    /// The length to which the file was truncated.
    pub stored_bytes: u64,
    /// Whether `links` were replaced with empty files.
    pub has_empty_links: bool,
    /// The file that holds the concatenated `data`, if that was moved out of `path`.
    pub extents: Option<PathBuf>,
}

impl FileLayout {
    pub fn paths(&self) -> impl Iterator<Item = &PathBuf> {
        std::iter::once(&self.path).chain(&self.links)
    }

    pub fn data_bytes(&self) -> u64 {
        self.data.iter().map(|range| range.end - range.start).sum()
    }

    fn is_valid(&self) -> bool {
        let mut parts = self
            .paths()
            .chain(&self.extents)
            .flat_map(|path| path.components());
        let bounds = self.data.iter().flat_map(|range| [range.start, range.end]);
        parts.all(|part| matches!(part, Component::Normal(_)))
            && bounds.chain([self.bytes, i64::MAX as u64]).is_sorted()
    }
}

/// A path that is listed in the layout of its run.
pub(super) struct ListedFile {
    pub run: PathBuf,
    pub layout: Arc<FileLayout>,
    /// Whether the path is one of the layout's `links`.
    pub is_link: bool,
}

/// Looks up a file in the layout of the run that contains it, if there is one.
pub(super) fn find(path: &Path) -> io::Result<Option<ListedFile>> {
    // A deleted file that is opened through `/proc` has no canonical path.
    let Ok(path) = path.canonicalize() else {
        return Ok(None);
    };
    let is_store_dir = |dir: &&Path| STORE_DIRS.iter().any(|name| dir.ends_with(name));
    for run in path
        .ancestors()
        .filter(is_store_dir)
        .filter_map(Path::parent)
    {
        let file = run.join(LAYOUT_FILE);
        if let (Ok(metadata), Ok(name)) = (file.metadata(), path.strip_prefix(run)) {
            let index = cached_index(&file, &metadata).map_err(|error| {
                io::Error::other(format!("failed to read {LAYOUT_FILE}: {error}"))
            })?;
            return Ok(index.get(name).map(|layout| ListedFile {
                run: run.to_owned(),
                is_link: layout.path != name,
                layout: layout.clone(),
            }));
        }
    }
    Ok(None)
}

type Index = HashMap<PathBuf, Arc<FileLayout>>;
/// The path, length and ctime of a layout file.
type Version = (PathBuf, u64, (i64, i64));

/// Caches the most recently used layout, because an audit opens thousands of files of the same run.
fn cached_index(file: &Path, metadata: &fs::Metadata) -> io::Result<Arc<Index>> {
    static LATEST: Mutex<Option<(Version, Arc<Index>)>> = Mutex::new(None);
    let version = (
        file.to_owned(),
        metadata.len(),
        (metadata.ctime(), metadata.ctime_nsec()),
    );
    let mut latest = LATEST.lock().unwrap_or_else(PoisonError::into_inner);
    if let Some((_, index)) = latest.as_ref().filter(|(cached, _)| *cached == version) {
        return Ok(index.clone());
    }
    let index = Arc::new(read_index(file)?);
    *latest = Some((version, index.clone()));
    Ok(index)
}

fn read_index(file: &Path) -> io::Result<Index> {
    let layout: Layout = serde_json::from_slice(&fs::read(file)?)?;
    let mut index = Index::new();
    for entry in layout.files.into_iter().map(Arc::new) {
        if !entry.is_valid() {
            return Err(io::Error::other(format!(
                "invalid entry for {}",
                entry.path.display()
            )));
        }
        index.extend(entry.paths().map(|path| (path.clone(), entry.clone())));
    }
    Ok(index)
}
