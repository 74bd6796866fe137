//! The recorded runs in `tests/recorded`: complete run directories that tests use instead of starting a cluster.

use std::fs::{self, File};
use std::io::Read;
use std::path::{Path, PathBuf};

/// Returns the directory that holds the archives and their snapshots.
pub fn directory() -> PathBuf {
    crate::root().join("tests/recorded")
}

/// Returns the names of all recordings, sorted.
pub fn names() -> Vec<String> {
    let mut names: Vec<String> = fs::read_dir(directory())
        .expect("the directory of recordings")
        .filter_map(|entry| {
            let file = entry.expect("a directory entry").file_name();
            Some(file.to_str()?.strip_suffix(".tar.zst")?.to_owned())
        })
        .collect();
    names.sort();
    names
}

fn open(name: &str) -> tar::Archive<impl Read> {
    let path = directory().join(format!("{name}.tar.zst"));
    let file = File::open(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()));
    tar::Archive::new(zstd::Decoder::new(file).expect("a zstd decoder"))
}

/// Returns the paths in a recording, relative to the run directory.
pub fn paths(name: &str) -> Vec<PathBuf> {
    let mut archive = open(name);
    let entries = archive.entries().expect("a tar archive");
    entries
        .map(|entry| {
            let entry = entry.expect("an archive entry");
            entry.path().expect("a path").iter().skip(1).collect()
        })
        .collect()
}

/// Unpacks a recording into `results_dir`, which is created if necessary, and returns the run directory.
///
/// The run directory is named after the run's original ID, which is different for each recording.
pub fn unpack(name: &str, results_dir: &Path) -> PathBuf {
    let mut archive = open(name);
    archive.set_preserve_mtime(false);
    fs::create_dir_all(results_dir).expect("the results directory");
    let mut run = None;
    for entry in archive.entries().expect("a tar archive") {
        let mut entry = entry.expect("an archive entry");
        // The first entry is the run directory itself.
        run.get_or_insert_with(|| {
            entry
                .path()
                .expect("a path")
                .components()
                .collect::<PathBuf>()
        });
        entry.unpack_in(results_dir).expect("the entry is unpacked");
    }
    results_dir.join(run.expect("the archive is not empty"))
}

/// Unpacks the results directory and the other files that a release stored.
pub fn unpack_release(commit: &str, dir: &Path) {
    open(&format!("releases/{commit}"))
        .unpack(dir)
        .expect("the archive is unpacked");
}

/// Returns the ID of the run in a run directory.
pub fn run_id(run: &Path) -> String {
    let name = run.file_name().expect("a run directory has a name");
    name.to_string_lossy().into_owned()
}
