//! Serves FUSE requests from the backing files.

use std::ffi::{CString, OsStr};
use std::fs::{self, OpenOptions};
use std::io;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _, PermissionsExt as _};
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use fuser::{
    Errno, FallocateFlags, FileAttr, FileHandle, FileType, Filesystem, FopenFlags, Generation,
    INodeNo, InitFlags, KernelConfig, LockOwner, Mode, OpenFlags, Owner, RenameFlags, ReplyAttr,
    ReplyCreate, ReplyData, ReplyDirectory, ReplyEmpty, ReplyEntry, ReplyLseek, ReplyOpen,
    ReplyStatfs, ReplyWrite, Request, SecurityContext, SetAttr, TimeOrNow, Whence, WriteFlags,
};
use nix::sys::stat::{self, SFlag};
use nix::unistd;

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

fn permissions(mode: Mode, umask: Mode) -> u32 {
    mode.difference(umask).bits().into()
}

impl Filesystem for Server {
    fn init(&mut self, _: &Request, config: &mut KernelConfig) -> io::Result<()> {
        // With this capability, the kernel would turn a short direct write into `EIO`, and reorder the parts of a
        // large one.
        config.remove_capabilities(InitFlags::FUSE_ASYNC_DIO);
        Ok(())
    }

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
        SetAttr {
            mode,
            uid,
            gid,
            size,
            atime,
            mtime,
            ..
        }: SetAttr,
        _: Option<FileHandle>,
        _: bool,
        reply: ReplyAttr,
    ) {
        let set = || -> io::Result<FileAttr> {
            let node = self.0.nodes.get(ino.0)?;
            if let Some(size) = size {
                self.0.resize(&node, size)?;
            }
            if let Some(mode) = mode {
                fs::set_permissions(
                    node.own_path(),
                    fs::Permissions::from_mode(mode.bits().into()),
                )?;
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
        kind: FileType,
        mode: Mode,
        umask: Mode,
        _: u32,
        _: Owner,
        _: &[SecurityContext<'_>],
        reply: ReplyEntry,
    ) {
        let kind = match kind {
            FileType::RegularFile => SFlag::S_IFREG,
            FileType::NamedPipe => SFlag::S_IFIFO,
            FileType::Socket => SFlag::S_IFSOCK,
            _ => return reply.error(Errno::EPERM),
        };
        let mode = stat::Mode::from_bits_truncate(permissions(mode, umask));
        let result = self.0.make(parent.0, name, kind == SFlag::S_IFREG, |path| {
            Ok(stat::mknod(path, kind, mode, 0)?)
        });
        execute!(reply, result, entry => reply.entry(&TTL, &entry, Generation(0)));
    }

    fn mkdir(
        &self,
        _: &Request,
        parent: INodeNo,
        name: &OsStr,
        mode: Mode,
        umask: Mode,
        _: Owner,
        _: &[SecurityContext<'_>],
        reply: ReplyEntry,
    ) {
        let result = self.0.make(parent.0, name, false, |path| {
            fs::DirBuilder::new()
                .mode(permissions(mode, umask))
                .create(path)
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
        _: Owner,
        _: &[SecurityContext<'_>],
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
        _: Option<Owner>,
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
        mode: Mode,
        umask: Mode,
        _: OpenFlags,
        _: bool,
        _: Owner,
        _: &[SecurityContext<'_>],
        reply: ReplyCreate,
    ) {
        let result = self.0.make(parent.0, name, true, |path| {
            let mut options = OpenOptions::new();
            options
                .write(true)
                .create_new(true)
                .mode(permissions(mode, umask))
                .open(path)
                .map(drop)
        });
        execute!(reply, result, entry => {
            let opened = FileHandle(self.0.open.file(0));
            reply.created(&TTL, &entry, Generation(0), opened, OPENED);
        });
    }

    fn open(&self, _: &Request, ino: INodeNo, _: OpenFlags, _: bool, reply: ReplyOpen) {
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
        mode: FallocateFlags,
        reply: ReplyEmpty,
    ) {
        execute!(reply, self.0.allocate(ino.0, offset, length, mode.bits()), () => reply.ok());
    }

    fn lseek(
        &self,
        _: &Request,
        ino: INodeNo,
        _: FileHandle,
        offset: u64,
        whence: Whence,
        reply: ReplyLseek,
    ) {
        let whence = match whence {
            Whence::Data => unistd::Whence::SeekData,
            Whence::Hole => unistd::Whence::SeekHole,
        };
        // Nothing else uses the file's position.
        let found = self
            .0
            .nodes
            .get(ino.0)
            .and_then(|node| Ok(unistd::lseek(node.file()?, offset.cast_signed(), whence)?));
        execute!(reply, found, found => reply.offset(found.cast_unsigned()));
    }
}
