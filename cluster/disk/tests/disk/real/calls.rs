//! Generates and executes random file system calls.

use std::collections::BTreeMap;
use std::ffi::CString;
use std::fs::{self, File, OpenOptions};
use std::io;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::{FileExt as _, MetadataExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};

use nix::fcntl::{AT_FDCWD, FallocateFlags, RenameFlags, fallocate, renameat2};
use rand::{Rng, RngExt as _};

const NAMES: [&str; 7] = ["a", "b", "c", "d", "d/a", "d/b", "d/e"];
const OPEN: usize = 3;

type Name = &'static str;

#[derive(Clone, Debug)]
pub enum Call {
    Open {
        slot: usize,
        name: Name,
        flags: i32,
    },
    Close(usize),
    Write {
        slot: usize,
        at: u64,
        length: usize,
        byte: u8,
    },
    Read {
        slot: usize,
        at: u64,
        length: usize,
    },
    Resize {
        slot: usize,
        size: u64,
    },
    Allocate {
        slot: usize,
        mode: i32,
        at: i64,
        length: i64,
    },
    Sync {
        slot: usize,
        data_only: bool,
    },
    SyncFolder(Name),
    MakeDir(Name),
    MakePipe(Name),
    Link(Name, Name),
    SymbolicLink(Name, Name),
    Rename {
        from: Name,
        to: Name,
        flags: u32,
    },
    Remove(Name),
    RemoveDir(Name),
    Stat(Name),
}

fn one_of<T: Copy>(random: &mut impl Rng, all: &[T]) -> T {
    all[random.random_range(0..all.len())]
}

impl Call {
    /// Returns the initial calls of a sequence, which open some files.
    pub fn first() -> Vec<Self> {
        let files = ["a", "b", "d/a"].into_iter().enumerate();
        let flags = libc::O_CREAT;
        let open = files.map(|(slot, name)| Self::Open { slot, name, flags });
        [Self::MakeDir("d")].into_iter().chain(open).collect()
    }

    pub fn generate(random: &mut impl Rng) -> Self {
        let slot = random.random_range(0..OPEN);
        let (name, other) = (one_of(random, &NAMES), one_of(random, &NAMES));
        let at = random.random_range(0..5) * 4096 + one_of(random, &[0, 0, 100, 4000]);
        let length = one_of(random, &[1, 100, 4096, 5000, 9000]);
        match random.random_range(0..35) {
            0..4 => {
                let more = [0, libc::O_TRUNC, libc::O_EXCL, libc::O_APPEND];
                let flags = libc::O_CREAT | one_of(random, &more);
                Call::Open { slot, name, flags }
            }
            4 => Call::Open {
                slot,
                name,
                flags: one_of(random, &[0, libc::O_TRUNC]),
            },
            5 => Call::Close(slot),
            6..13 => Call::Write {
                slot,
                at,
                length,
                byte: random.random_range(1..=255),
            },
            13 => Call::Read { slot, at, length },
            14 => Call::Resize { slot, size: at },
            15 => {
                let modes = [
                    FallocateFlags::empty(),
                    FallocateFlags::FALLOC_FL_KEEP_SIZE,
                    FallocateFlags::FALLOC_FL_PUNCH_HOLE | FallocateFlags::FALLOC_FL_KEEP_SIZE,
                    FallocateFlags::FALLOC_FL_ZERO_RANGE,
                ];
                let (mode, at, length) = (one_of(random, &modes).bits(), at as i64, length as i64);
                Call::Allocate {
                    slot,
                    mode,
                    at,
                    length,
                }
            }
            16..20 => Call::Sync {
                slot,
                data_only: random.random_bool(0.6),
            },
            20 | 21 => Call::SyncFolder(one_of(random, &[".", "d", "d/e"])),
            22 | 23 => Call::MakeDir(one_of(random, &["d", "d/e", name])),
            24 => Call::MakePipe(name),
            25 | 26 => Call::Link(name, other),
            27 => Call::SymbolicLink(name, other),
            28..31 => {
                let flags = [
                    RenameFlags::empty(),
                    RenameFlags::empty(),
                    RenameFlags::empty(),
                    RenameFlags::RENAME_NOREPLACE,
                    RenameFlags::RENAME_EXCHANGE,
                ];
                Call::Rename {
                    from: name,
                    to: other,
                    flags: one_of(random, &flags).bits(),
                }
            }
            31 | 32 => Call::Remove(name),
            33 => Call::RemoveDir(name),
            _ => Call::Stat(name),
        }
    }
}

/// Executes calls on the files under a directory.
pub struct Executor {
    pub root: PathBuf,
    open: [Option<File>; OPEN],
}

impl Executor {
    pub fn new(root: &Path) -> Self {
        Self {
            root: root.to_owned(),
            open: [const { None }; OPEN],
        }
    }

    pub fn close_all(&mut self) {
        self.open = [const { None }; OPEN];
    }

    pub fn file(&self, slot: usize) -> io::Result<&File> {
        self.open[slot]
            .as_ref()
            .ok_or_else(|| io::Error::from_raw_os_error(libc::EBADF))
    }

    /// Executes a call and returns its result or errno.
    pub fn call(&mut self, call: &Call) -> Result<String, i32> {
        self.execute(call)
            .map_err(|error| error.raw_os_error().unwrap_or(-1))
    }

    fn execute(&mut self, call: &Call) -> io::Result<String> {
        let path = |name: &str| self.root.join(name);
        let done = |()| String::new();
        match *call {
            Call::Open { slot, name, flags } => {
                // Opening a FIFO would otherwise block until its other end is opened.
                let flags = flags | libc::O_NONBLOCK;
                let mut options = OpenOptions::new();
                // Pass raw flags, because the standard library has different names for some flags and rejects some
                // combinations.
                options.read(true).write(true).custom_flags(flags);
                let file = options.open(path(name))?;
                let is_file = file.metadata()?.is_file();
                self.open[slot] = is_file.then_some(file);
                Ok(format!("{is_file}"))
            }
            Call::Close(slot) => {
                self.file(slot)?;
                self.open[slot] = None;
                Ok(String::new())
            }
            Call::Write {
                slot,
                at,
                length,
                byte,
            } => {
                let file = self.file(slot)?;
                Ok(file.write_at(&vec![byte; length], at)?.to_string())
            }
            Call::Read { slot, at, length } => {
                let mut bytes = vec![0; length];
                let count = self.file(slot)?.read_at(&mut bytes, at)?;
                Ok(format!("{:?}", summary(&bytes[..count])))
            }
            Call::Resize { slot, size } => self.file(slot)?.set_len(size).map(done),
            Call::Allocate {
                slot,
                mode,
                at,
                length,
            } => {
                let mode = FallocateFlags::from_bits_retain(mode);
                Ok(done(fallocate(self.file(slot)?, mode, at, length)?))
            }
            Call::Sync {
                slot,
                data_only: true,
            } => self.file(slot)?.sync_data().map(done),
            Call::Sync {
                slot,
                data_only: false,
            } => self.file(slot)?.sync_all().map(done),
            Call::SyncFolder(name) => {
                let mut options = OpenOptions::new();
                let options = options.read(true).custom_flags(libc::O_DIRECTORY);
                options.open(path(name))?.sync_all().map(done)
            }
            Call::MakeDir(name) => fs::create_dir(path(name)).map(done),
            Call::MakePipe(name) => {
                let path = CString::new(path(name).as_os_str().as_bytes())?;
                // SAFETY: the path is NUL-terminated.
                match unsafe { libc::mkfifo(path.as_ptr(), 0o600) } {
                    0 => Ok(String::new()),
                    _ => Err(io::Error::last_os_error()),
                }
            }
            Call::Link(old, new) => fs::hard_link(path(old), path(new)).map(done),
            Call::SymbolicLink(target, new) => {
                std::os::unix::fs::symlink(target, path(new)).map(done)
            }
            Call::Rename { from, to, flags } => {
                let flags = RenameFlags::from_bits_retain(flags);
                Ok(done(renameat2(
                    AT_FDCWD,
                    &path(from),
                    AT_FDCWD,
                    &path(to),
                    flags,
                )?))
            }
            Call::Remove(name) => fs::remove_file(path(name)).map(done),
            Call::RemoveDir(name) => fs::remove_dir(path(name)).map(done),
            Call::Stat(name) => Ok(format!("{:?}", file_state(&path(name))?)),
        }
    }
}

/// Run-length encodes the bytes.
fn summary(bytes: &[u8]) -> Vec<(u8, usize)> {
    bytes
        .chunk_by(|one, other| one == other)
        .map(|run| (run[0], run.len()))
        .collect()
}

/// Everything that an application can observe about a file or directory, except timestamps.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct FileState {
    mode: u32,
    pub content: String,
    links: u64,
}

fn file_state(path: &Path) -> io::Result<FileState> {
    let metadata = fs::symlink_metadata(path)?;
    let (kind, mode) = (metadata.file_type(), metadata.mode());
    let content = if kind.is_dir() {
        let mut names = fs::read_dir(path)?
            .map(|entry| Ok(entry?.file_name()))
            .collect::<io::Result<Vec<_>>>()?;
        names.sort();
        format!("{names:?}")
    } else if kind.is_symlink() {
        format!("{:?}", fs::read_link(path)?)
    } else if kind.is_file() {
        format!("{} {:?}", metadata.len(), summary(&fs::read(path)?))
    } else {
        format!("{kind:?}")
    };
    // File systems differ in how they count the links of a directory.
    let links = if kind.is_dir() { 0 } else { metadata.nlink() };
    Ok(FileState {
        mode,
        content,
        links,
    })
}

/// Returns the state of everything under a directory.
pub fn tree(root: &Path) -> BTreeMap<PathBuf, FileState> {
    let (mut found, mut dirs) = (BTreeMap::new(), vec![root.to_owned()]);
    while let Some(dir) = dirs.pop() {
        for entry in fs::read_dir(&dir).unwrap() {
            let path = entry.unwrap().path();
            if fs::symlink_metadata(&path).unwrap().is_dir() {
                dirs.push(path.clone());
            }
            let name = path.strip_prefix(root).unwrap().to_owned();
            found.insert(name, file_state(&path).unwrap());
        }
    }
    found
}
