//! Serves FUSE requests from the backing files.

use std::ffi::{CString, OsStr};
use std::fs::{self, OpenOptions};
use std::io;
use std::os::fd::AsRawFd as _;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _, PermissionsExt as _};
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use fuser::{
    BsdFileFlags, Errno, FileAttr, FileHandle, Filesystem, FopenFlags, Generation, INodeNo,
    LockOwner, OpenFlags, RenameFlags, ReplyAttr, ReplyCreate, ReplyData, ReplyDirectory,
    ReplyEmpty, ReplyEntry, ReplyLseek, ReplyOpen, ReplyStatfs, ReplyWrite, Request, TimeOrNow,
    WriteFlags,
};
use nix::sys::stat::{Mode, SFlag, mknod};

use crate::files::Files;

/// How long the kernel may cache replies. This can be long because only this process changes the files.
const TTL: Duration = Duration::from_secs(3600);

/// The flags for opened files. `FOPEN_NOFLUSH` suppresses the flush request on close. Without it, the kernel would wait
/// forever for the reply if this process were killed while it had a file open on its own disk.
const OPENED: FopenFlags = FopenFlags::FOPEN_KEEP_CACHE.union(FopenFlags::FOPEN_NOFLUSH);

pub struct Server(pub Arc<Files>);

/// Replies with the value or with the errno of the error.
macro_rules! execute {
    ($reply:ident, $result:expr, $value:pat => $done:expr) => {
        match $result {
            Ok($value) => $done,
            Err(error) => $reply.error(Errno::from(error)),
        }
    };
}

fn time(time: TimeOrNow) -> SystemTime {
    match time {
        TimeOrNow::SpecificTime(time) => time,
        TimeOrNow::Now => SystemTime::now(),
    }
}

impl Filesystem for Server {
    fn lookup(&self, _: &Request, parent: INodeNo, name: &OsStr, reply: ReplyEntry) {
        let found = self
            .0
            .nodes
            .get(parent.0)
            .and_then(|dir| self.0.nodes.look_up(&dir, name));
        let found = found.and_then(|node| self.0.attributes(&node));
        execute!(reply, found, entry => reply.entry(&TTL, &entry, Generation(0)));
    }

    fn forget(&self, _: &Request, ino: INodeNo, times: u64) {
        self.0.nodes.forget(ino.0, times);
    }

    fn getattr(&self, _: &Request, ino: INodeNo, _: Option<FileHandle>, reply: ReplyAttr) {
        let found = self
            .0
            .nodes
            .get(ino.0)
            .and_then(|node| self.0.attributes(&node));
        execute!(reply, found, entry => reply.attr(&TTL, &entry));
    }

    fn setattr(
        &self,
        _: &Request,
        ino: INodeNo,
        mode: Option<u32>,
        uid: Option<u32>,
        gid: Option<u32>,
        size: Option<u64>,
        atime: Option<TimeOrNow>,
        mtime: Option<TimeOrNow>,
        _: Option<SystemTime>,
        _: Option<FileHandle>,
        _: Option<SystemTime>,
        _: Option<SystemTime>,
        _: Option<SystemTime>,
        _: Option<BsdFileFlags>,
        reply: ReplyAttr,
    ) {
        let set = || -> io::Result<FileAttr> {
            let node = self.0.nodes.get(ino.0)?;
            if let Some(size) = size {
                self.0.resize(&node, size)?;
            }
            if let Some(mode) = mode {
                fs::set_permissions(node.own_path(), fs::Permissions::from_mode(mode & 0o7777))?;
            }
            if uid.is_some() || gid.is_some() {
                std::os::unix::fs::chown(node.own_path(), uid, gid)?;
            }
            if atime.is_some() || mtime.is_some() {
                node.set_times([atime, mtime].map(|at| at.map(time)))?;
            }
            self.0.attributes_changed(&node);
            self.0.attributes(&node)
        };
        execute!(reply, set(), entry => reply.attr(&TTL, &entry));
    }

    fn readlink(&self, _: &Request, ino: INodeNo, reply: ReplyData) {
        let target = self.0.nodes.get(ino.0).and_then(|node| node.target());
        execute!(reply, target, target => reply.data(target.as_bytes()));
    }

    fn mknod(
        &self,
        _: &Request,
        parent: INodeNo,
        name: &OsStr,
        mode: u32,
        umask: u32,
        _: u32,
        reply: ReplyEntry,
    ) {
        let (kind, rights) = (
            SFlag::from_bits_truncate(mode & libc::S_IFMT),
            mode & !umask,
        );
        // Allow pipes, sockets and regular files, but not devices.
        if kind == SFlag::S_IFCHR || kind == SFlag::S_IFBLK {
            return reply.error(Errno::EPERM);
        }
        let result = self.0.make(parent.0, name, kind == SFlag::S_IFREG, |path| {
            mknod(path, kind, Mode::from_bits_truncate(rights), 0)?;
            Ok(())
        });
        execute!(reply, result, entry => reply.entry(&TTL, &entry, Generation(0)));
    }

    fn mkdir(
        &self,
        _: &Request,
        parent: INodeNo,
        name: &OsStr,
        mode: u32,
        umask: u32,
        reply: ReplyEntry,
    ) {
        let result = self.0.make(parent.0, name, false, |path| {
            fs::DirBuilder::new().mode(mode & !umask).create(path)
        });
        execute!(reply, result, entry => reply.entry(&TTL, &entry, Generation(0)));
    }

    fn unlink(&self, _: &Request, parent: INodeNo, name: &OsStr, reply: ReplyEmpty) {
        execute!(reply, self.0.remove(parent.0, name), () => reply.ok());
    }

    fn rmdir(&self, _: &Request, parent: INodeNo, name: &OsStr, reply: ReplyEmpty) {
        execute!(reply, self.0.remove_directory(parent.0, name), () => reply.ok());
    }

    fn symlink(
        &self,
        _: &Request,
        parent: INodeNo,
        name: &OsStr,
        target: &Path,
        reply: ReplyEntry,
    ) {
        let result = self.0.make(parent.0, name, false, |path| {
            std::os::unix::fs::symlink(target, path)
        });
        execute!(reply, result, entry => reply.entry(&TTL, &entry, Generation(0)));
    }

    fn link(&self, _: &Request, ino: INodeNo, parent: INodeNo, name: &OsStr, reply: ReplyEntry) {
        let result = self.0.make(parent.0, name, false, |path| {
            self.0.nodes.get(ino.0)?.link(path)
        });
        execute!(reply, result, entry => reply.entry(&TTL, &entry, Generation(0)));
    }

    fn rename(
        &self,
        _: &Request,
        parent: INodeNo,
        name: &OsStr,
        new_parent: INodeNo,
        new_name: &OsStr,
        flags: RenameFlags,
        reply: ReplyEmpty,
    ) {
        let renamed = self
            .0
            .rename((parent.0, name), (new_parent.0, new_name), flags);
        execute!(reply, renamed, () => reply.ok());
    }

    fn create(
        &self,
        _: &Request,
        parent: INodeNo,
        name: &OsStr,
        mode: u32,
        umask: u32,
        _: i32,
        reply: ReplyCreate,
    ) {
        let result = self.0.make(parent.0, name, true, |path| {
            let mut options = OpenOptions::new();
            options
                .write(true)
                .create_new(true)
                .mode(mode & !umask)
                .open(path)
                .map(drop)
        });
        execute!(reply, result, entry => {
            let opened = FileHandle(self.0.open.file(0));
            reply.created(&TTL, &entry, Generation(0), opened, OPENED);
        });
    }

    fn open(&self, _: &Request, ino: INodeNo, _: OpenFlags, reply: ReplyOpen) {
        execute!(reply, self.0.opened(ino.0), opened => {
            reply.opened(FileHandle(opened), OPENED);
        });
    }

    fn release(
        &self,
        _: &Request,
        ino: INodeNo,
        opened: FileHandle,
        _: OpenFlags,
        _: Option<LockOwner>,
        _: bool,
        reply: ReplyEmpty,
    ) {
        self.0.open.close_file(opened.0);
        execute!(reply, self.0.closed(ino.0), () => reply.ok());
    }

    fn read(
        &self,
        _: &Request,
        ino: INodeNo,
        _: FileHandle,
        offset: u64,
        size: u32,
        _: OpenFlags,
        _: Option<LockOwner>,
        reply: ReplyData,
    ) {
        execute!(reply, self.0.read(ino.0, offset, size), bytes => reply.data(&bytes));
    }

    fn write(
        &self,
        _: &Request,
        ino: INodeNo,
        _: FileHandle,
        offset: u64,
        data: &[u8],
        _: WriteFlags,
        _: OpenFlags,
        _: Option<LockOwner>,
        reply: ReplyWrite,
    ) {
        execute!(reply, self.0.write(ino.0, offset, data), size => reply.written(size));
    }

    fn fsync(
        &self,
        _: &Request,
        ino: INodeNo,
        opened: FileHandle,
        data_only: bool,
        reply: ReplyEmpty,
    ) {
        execute!(reply, self.0.sync(ino.0, opened.0, data_only), () => reply.ok());
    }

    fn fsyncdir(&self, _: &Request, ino: INodeNo, _: FileHandle, _: bool, reply: ReplyEmpty) {
        execute!(reply, self.0.sync_directory(ino.0), () => reply.ok());
    }

    fn opendir(&self, _: &Request, _: INodeNo, _: OpenFlags, reply: ReplyOpen) {
        reply.opened(FileHandle(self.0.open.folder()), FopenFlags::empty());
    }

    fn readdir(
        &self,
        _: &Request,
        ino: INodeNo,
        opened: FileHandle,
        offset: u64,
        mut reply: ReplyDirectory,
    ) {
        // Serve later offsets from a cached listing, so that concurrent changes do not shift the other entries.
        let read_on = (offset > 0).then(|| self.0.open.entries(opened.0));
        let entries = read_on.flatten().map_or_else(
            || Ok(self.0.open.set_entries(opened.0, self.0.entries(ino.0)?)),
            Ok::<_, io::Error>,
        );
        execute!(reply, entries, entries => {
            for (next, (ino, kind, name)) in (1..).zip(&*entries).skip(offset as usize) {
                if reply.add(INodeNo(*ino), next, *kind, name) {
                    break;
                }
            }
            reply.ok();
        });
    }

    fn releasedir(
        &self,
        _: &Request,
        _: INodeNo,
        opened: FileHandle,
        _: OpenFlags,
        reply: ReplyEmpty,
    ) {
        self.0.open.close_directory(opened.0);
        reply.ok();
    }

    fn statfs(&self, _: &Request, _: INodeNo, reply: ReplyStatfs) {
        let space = || -> io::Result<libc::statvfs> {
            self.0.free_old()?;
            let path = CString::new(self.0.held.as_os_str().as_bytes())?;
            // SAFETY: all zeros is a valid value for the call to fill in, and the path is NUL-terminated.
            let mut space = unsafe { std::mem::zeroed() };
            match unsafe { libc::statvfs(path.as_ptr(), &raw mut space) } {
                0 => Ok(space),
                _ => Err(io::Error::last_os_error()),
            }
        };
        execute!(reply, space(), s => reply.statfs(
            s.f_blocks, s.f_bfree, s.f_bavail, s.f_files, s.f_ffree, s.f_bsize as u32, 255, s.f_frsize as u32,
        ));
    }

    fn fallocate(
        &self,
        _: &Request,
        ino: INodeNo,
        _: FileHandle,
        offset: u64,
        length: u64,
        mode: i32,
        reply: ReplyEmpty,
    ) {
        execute!(reply, self.0.allocate(ino.0, offset, length, mode), () => reply.ok());
    }

    fn lseek(
        &self,
        _: &Request,
        ino: INodeNo,
        _: FileHandle,
        offset: i64,
        whence: i32,
        reply: ReplyLseek,
    ) {
        let found = self.0.nodes.get(ino.0).and_then(|node| {
            // SAFETY: the file is open, and nothing else uses its position.
            match unsafe { libc::lseek(node.file()?.as_raw_fd(), offset, whence) } {
                -1 => Err(io::Error::last_os_error()),
                found => Ok(found),
            }
        });
        execute!(reply, found, found => reply.offset(found));
    }
}
