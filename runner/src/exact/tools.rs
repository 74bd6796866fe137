//! Packs the tools for the debug shell in the VM. They are taken from the host, and skipped if they are not
//! installed.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use anyhow::Context;
use keyquake_cluster::libraries_of;
use walkdir::WalkDir;

/// The debugger comes first, because it has the largest libraries.
const BINARIES: [&str; 46] = [
    "gdb", "strace", "tcpdump", "perf", "dlv", "bash", "sh", "ls", "cat", "cp", "cut", "less",
    "head", "tail", "grep", "sed", "awk", "sort", "wc", "find", "stat", "du", "df", "hexdump",
    "xxd", "od", "strings", "ps", "top", "ss", "ip", "lsof", "nsenter", "sleep", "date", "tty",
    "stty", "clear", "mkdir", "rm", "mv", "diff", "vi", "nano", "tar", "tr",
];
/// Directories with files that the debugger and terminal applications read.
const DATA_DIRS: [&str; 2] = ["/usr/share/gdb", "/lib/terminfo"];
/// The shell's startup script, with its helper functions and banner.
const START: &str = include_str!("shell.sh");

/// Returns a tar archive of the tools, their libraries and the shell's startup script. `before` contains commands to
/// prepend to that script.
pub fn pack(before: &str) -> anyhow::Result<Vec<u8>> {
    let mut archive = tar::Builder::new(Vec::new());
    let mut files: BTreeSet<PathBuf> = BTreeSet::new();
    let path = std::env::var_os("PATH").unwrap_or_default();
    let dirs: Vec<_> = std::env::split_paths(&path)
        .chain(["/sbin".into(), "/usr/sbin".into()])
        .collect();
    for name in BINARIES {
        let mut candidates = dirs.iter().map(|dir| dir.join(name));
        let Some(binary) = candidates.find(|path| path.is_file()) else {
            continue;
        };
        let failed = || format!("cannot add {} to the VM", binary.display());
        files.extend(libraries_of(&binary).with_context(failed)?);
        archive.append_path_with_name(&binary, Path::new("bin").join(name))?;
    }
    // The debugger needs `libthread_db` to inspect threads. It loads the library at run time, so it is not among the
    // linked libraries.
    let libc = files
        .iter()
        .find(|path| path.file_name().is_some_and(|name| name == "libc.so.6"));
    let threads = libc.map(|libc| libc.with_file_name("libthread_db.so.1"));
    files.extend(threads.filter(|path| path.is_file()));
    let python = files.iter().filter_map(|path| python_of(path)).next();
    for file in &files {
        archive.append_path_with_name(file, relative(file))?;
    }
    for dir in DATA_DIRS.map(PathBuf::from).into_iter().chain(python) {
        if dir.is_dir() {
            add_dir(&mut archive, &dir)?;
        }
    }
    let text = format!("{before}\n{START}");
    let mut header = tar::Header::new_gnu();
    header.set_size(text.len() as u64);
    header.set_mode(0o644);
    let start = relative(Path::new(keyquake_emulator::guest::START_FILE));
    archive.append_data(&mut header, start, text.as_bytes())?;
    archive
        .into_inner()
        .context("failed to pack the tools for the debug shell")
}

/// If `library` is the Python runtime, which a debugger may link to, returns the directory of Python's standard
/// library.
fn python_of(library: &Path) -> Option<PathBuf> {
    let name = library.file_name()?.to_str()?;
    let version = name.strip_prefix("libpython")?.split(".so").next()?;
    Some(PathBuf::from(format!("/usr/lib/python{version}")))
}

/// Adds a directory recursively, except for subdirectories that are only needed for tests and development.
fn add_dir(archive: &mut tar::Builder<Vec<u8>>, dir: &Path) -> anyhow::Result<()> {
    const UNUSED: [&str; 6] = [
        "__pycache__",
        "test",
        "lib2to3",
        "pydoc_data",
        "idlelib",
        "tkinter",
    ];
    let is_needed = |entry: &walkdir::DirEntry| {
        let name = entry.file_name().to_string_lossy();
        entry.path().is_file() || !(UNUSED.contains(&&*name) || name.starts_with("config-"))
    };
    // Broken links and loops are skipped.
    let entries = WalkDir::new(dir).follow_links(true).into_iter();
    for entry in entries.filter_entry(is_needed).flatten() {
        if entry.file_type().is_file() {
            archive.append_path_with_name(entry.path(), relative(entry.path()))?;
        }
    }
    Ok(())
}

fn relative(path: &Path) -> &Path {
    path.strip_prefix("/").unwrap_or(path)
}
