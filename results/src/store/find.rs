//! Resolves a run name from the command line to a run directory.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use super::{RunDir, StoreError};

/// The maximum number of runs that an error lists.
const NAMED: usize = 5;

/// Returns every run directory under `root`, newest first.
pub fn dirs(root: &Path) -> Result<Vec<RunDir>, StoreError> {
    let entries = match fs::read_dir(root) {
        Ok(entries) => entries,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        Err(error) => return Err(StoreError::io("read the results directory", root)(error)),
    };
    let mut found = Vec::new();
    for entry in entries {
        let path = entry
            .map_err(StoreError::io("read the results directory", root))?
            .path();
        found.extend(RunDir::open(&path));
    }
    found.sort_unstable_by(|a: &RunDir, b| b.id().cmp(a.id()));
    Ok(found)
}

pub fn find(root: &Path, name: &str) -> Result<RunDir, StoreError> {
    // Try the exact ID first, which avoids listing a directory that may contain thousands of runs.
    if !name.is_empty()
        && is_plain(name)
        && let Some(dir) = RunDir::open(&root.join(name))
    {
        return Ok(dir);
    }
    let all = dirs(root)?;
    if name == "latest" {
        return all.into_iter().next().ok_or_else(|| StoreError::NoRuns {
            root: root.to_path_buf(),
        });
    }
    let mut matches: Vec<RunDir> = all
        .iter()
        .filter(|run| !name.is_empty() && run.id().starts_with(name))
        .cloned()
        .collect();
    match matches.len() {
        1 => Ok(matches.remove(0)),
        0 => by_path(name).unwrap_or_else(|| Err(not_found(root, name, &all))),
        _ => Err(StoreError::Ambiguous {
            name: name.to_owned(),
            matches: matches.iter().map(|run| run.id().to_owned()).collect(),
        }),
    }
}

/// Interprets `name` as the path of a run directory or of a file in one. Returns an error if the path is something
/// else, and `None` if it does not exist.
fn by_path(name: &str) -> Option<Result<RunDir, StoreError>> {
    let path = Path::new(name);
    if name.is_empty() || !path.exists() {
        return None;
    }
    // Canonicalize the path, because the run ID is the directory's real name, which `.` and `..` don't reveal.
    let real: PathBuf = path.canonicalize().unwrap_or_else(|_| path.to_path_buf());
    let dir = if real.is_dir() {
        Some(real.as_path())
    } else {
        real.parent()
    };
    Some(
        dir.and_then(RunDir::open)
            .ok_or_else(|| StoreError::NotARunDir {
                path: path.to_path_buf(),
            }),
    )
}

fn not_found(root: &Path, name: &str, all: &[RunDir]) -> StoreError {
    // The name refers to a directory under the root that is not a run.
    if !name.is_empty() && is_plain(name) && root.join(name).is_dir() {
        return StoreError::NotARunDir {
            path: root.join(name),
        };
    }
    if all.is_empty() {
        return StoreError::NoRuns {
            root: root.to_path_buf(),
        };
    }
    // `all` is sorted newest first, and the stable sort keeps that order for equal distances.
    let mut ranked: Vec<(usize, &str)> = all
        .iter()
        .map(|run| (strsim::levenshtein(name, run.id()), run.id()))
        .collect();
    ranked.sort_by_key(|(distance, _)| *distance);
    StoreError::NoSuchRun {
        name: name.to_owned(),
        root: root.to_path_buf(),
        nearest: ranked
            .iter()
            .take(NAMED)
            .map(|(_, id)| (*id).to_owned())
            .collect(),
        count: all.len(),
    }
}

fn is_plain(name: &str) -> bool {
    !name.contains(['/', '\\']) && name != "." && name != ".."
}
