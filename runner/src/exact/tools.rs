//! The programs for a shell in the emulated machine: those of this machine, as far as it has them.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::Context;
use keyquake_emulator::libraries_of;

/// A debugger first, as its libraries are the largest.
const PROGRAMS: [&str; 46] = [
    "gdb", "strace", "tcpdump", "perf", "dlv", "bash", "sh", "ls", "cat", "cp", "cut", "less",
    "head", "tail", "grep", "sed", "awk", "sort", "wc", "find", "stat", "du", "df", "hexdump",
    "xxd", "od", "strings", "ps", "top", "ss", "ip", "lsof", "nsenter", "sleep", "date", "tty",
    "stty", "clear", "mkdir", "rm", "mv", "diff", "vi", "nano", "tar", "tr",
];
/// Files that the debugger and terminal programs read.
const FOLDERS: [&str; 2] = ["/usr/share/gdb", "/lib/terminfo"];
/// Functions and greeting of the shell.
const START: &str = include_str!("shell.sh");

/// An archive of programs and libraries, and of the file that the shell begins with. `before` are commands for its
/// beginning.
pub fn pack(before: &str) -> anyhow::Result<Vec<u8>> {
    let mut archive = tar::Builder::new(Vec::new());
    let mut files: BTreeSet<PathBuf> = BTreeSet::new();
    let path = std::env::var_os("PATH").unwrap_or_default();
    let folders: Vec<_> = std::env::split_paths(&path)
        .chain(["/sbin".into(), "/usr/sbin".into()])
        .collect();
    for name in PROGRAMS {
        let mut places = folders.iter().map(|folder| folder.join(name));
        let Some(program) = places.find(|path| path.is_file()) else {
            continue;
        };
        files.extend(libraries_of(&program)?);
        archive.append_path_with_name(&program, Path::new("bin").join(name))?;
    }
    // The debugger needs it to see threads, and loads it by its name.
    let libc = files
        .iter()
        .find(|path| path.file_name().is_some_and(|name| name == "libc.so.6"));
    let threads = libc.map(|libc| libc.with_file_name("libthread_db.so.1"));
    files.extend(threads.filter(|path| path.is_file()));
    let python = files.iter().filter_map(|path| python_of(path)).next();
    for file in &files {
        archive.append_path_with_name(file, relative(file))?;
    }
    for folder in FOLDERS.map(PathBuf::from).into_iter().chain(python) {
        if folder.is_dir() {
            add_folder(&mut archive, &folder)?;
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
        .context("failed to pack the programs for the shell")
}

/// The modules of the Python that a debugger is linked with.
fn python_of(library: &Path) -> Option<PathBuf> {
    let name = library.file_name()?.to_str()?;
    let version = name.strip_prefix("libpython")?.split(".so").next()?;
    Some(PathBuf::from(format!("/usr/lib/python{version}")))
}

/// Adds the files of a folder, but for those of its folders that only tests and development need.
fn add_folder(archive: &mut tar::Builder<Vec<u8>>, folder: &Path) -> anyhow::Result<()> {
    for entry in fs::read_dir(folder)? {
        let path = entry?.path();
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        let is_needed = ![
            "__pycache__",
            "test",
            "lib2to3",
            "pydoc_data",
            "idlelib",
            "tkinter",
        ]
        .contains(&&*name)
            && !name.starts_with("config-");
        if path.is_dir() && is_needed {
            add_folder(archive, &path)?;
        } else if path.is_file() {
            archive.append_path_with_name(&path, relative(&path))?;
        }
    }
    Ok(())
}

fn relative(path: &Path) -> &Path {
    path.strip_prefix("/").unwrap_or(path)
}
