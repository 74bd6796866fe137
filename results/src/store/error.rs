//! Errors from finding, reading and writing stored runs. Each message includes a suggested fix.

use std::io;
use std::path::{Path, PathBuf};

#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum StoreError {
    #[error("no such run: {name} (in {}){}", root.display(), hint_nearest(nearest, *count))]
    NoSuchRun {
        name: String,
        root: PathBuf,
        /// The IDs of existing runs, closest match first.
        nearest: Vec<String>,
        count: usize,
    },
    #[error("{name} matches {} runs: {}; use a longer prefix of the ID", matches.len(), first_of(matches))]
    Ambiguous { name: String, matches: Vec<String> },
    #[error(
        "no runs in {} yet; start one with `keyquake run`, or pass the results directory with --results",
        root.display()
    )]
    NoRuns { root: PathBuf },
    /// The path exists but does not contain a run.
    #[error("{} is not a run directory: it has neither run.json nor history.kqh", path.display())]
    NotARunDir { path: PathBuf },
    /// The file was written by a newer version of keyquake.
    #[error(
        "{} has format {found}, but this version of keyquake supports formats up to {known}; use the version that \
         wrote it, or a newer one",
        path.display()
    )]
    NewerFormat {
        path: PathBuf,
        found: u32,
        known: u32,
    },
    /// The file cannot be parsed.
    #[error("{} is corrupt or was not written by keyquake: {reason}", path.display())]
    Malformed {
        path: PathBuf,
        /// The parser's message.
        reason: String,
    },
    /// The run does not have this file, for example because it was interrupted.
    #[error("run {id} has no {file}: {hint}")]
    Missing {
        id: String,
        file: &'static str,
        hint: &'static str,
    },
    /// No unique ID is available, because too many runs have the same start time and seed.
    #[error("failed to find an unused name for run {id} in {}", root.display())]
    Crowded {
        id: String,
        /// The results directory.
        root: PathBuf,
    },
    /// A file system operation failed.
    #[error("failed to {what} {}: {source}", path.display())]
    Io {
        what: &'static str,
        path: PathBuf,
        source: io::Error,
    },
}

impl StoreError {
    /// Returns a closure for `map_err` that adds the operation and the path to an I/O error.
    pub(crate) fn io(what: &'static str, path: &Path) -> impl FnOnce(io::Error) -> StoreError {
        let path = path.to_path_buf();
        move |source| StoreError::Io { what, path, source }
    }

    /// Returns whether the error is caused by the user's input (exit code 2), as opposed to a failure of the disk or
    /// of keyquake (exit code 4).
    pub fn is_input(&self) -> bool {
        !matches!(self, StoreError::Io { .. } | StoreError::Crowded { .. })
    }
}

fn hint_nearest(nearest: &[String], count: usize) -> String {
    match nearest {
        [] => String::new(),
        [one] if count == 1 => format!("; the only run is {one}"),
        some if count > some.len() => {
            format!(
                "; closest matches: {} (`keyquake list` shows all {count})",
                some.join(", ")
            )
        }
        some => format!("; available runs: {}", some.join(", ")),
    }
}

fn first_of(names: &[String]) -> String {
    const SHOWN: usize = 5;
    match names.len() {
        n if n > SHOWN => format!("{}, …", names[..SHOWN].join(", ")),
        _ => names.join(", "),
    }
}
