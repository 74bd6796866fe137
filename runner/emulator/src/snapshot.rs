//! Takes snapshots of a VM and resumes runs from them.

use std::fs::{self, File};
use std::os::fd::AsRawFd;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, anyhow, bail, ensure};
use nix::fcntl::{Flock, FlockArg};
use tempfile::TempDir;

use super::image::Image;
use super::mailbox::{Halt, Mailbox, Order};
use super::qemu::{Files, MEMORY, Memory, Qemu};
use super::{BINARY, SUBCOMMAND};

/// The number of snapshots to keep, starting with the most recently used. Each takes about 400 MB.
const KEPT: usize = 4;

/// The name prefix of a snapshot that is still being created.
const UNFINISHED: &str = ".new-";

/// The memory and device state of a VM at one point in time.
pub struct Snapshot {
    memory: PathBuf,
    /// The file with all state except the memory.
    state: PathBuf,
    key: String,
    /// Open handles that keep the files alive if they have been unlinked. Unlinking ensures that nothing is leaked, no
    /// matter how this process is killed.
    _unnamed: Vec<File>,
}

/// A finished run in a VM.
pub struct Ended {
    mailbox: Mailbox,
}

impl Ended {
    /// Returns the job's result, or an error if the job failed.
    pub fn result(&self) -> anyhow::Result<&[u8]> {
        let result = self
            .mailbox
            .result()
            .context("the VM shut down before its job finished")?;
        result.map_err(|error| anyhow!(error))
    }
}

/// Where the VM's interactive output goes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Screen {
    None,
    /// This process's terminal, for the debug shell.
    Terminal,
}

impl Snapshot {
    /// Returns a snapshot of a VM with this image, taken when the VM was ready for its job.
    ///
    /// If the snapshot is not cached, it is created and `notify` receives a progress message. `keep_on` is called many
    /// times per second and can cancel the wait.
    pub fn open(
        cache: &Path,
        image: &Image,
        notify: &dyn Fn(&str),
        keep_on: &mut dyn FnMut() -> bool,
    ) -> anyhow::Result<Snapshot> {
        let key = image.key().to_owned();
        let vms_dir = cache.join("machines");
        let dir = vms_dir.join(&key);
        let failed = || format!("failed to create {}", vms_dir.display());
        fs::create_dir_all(&vms_dir).with_context(failed)?;
        // Other processes wait for this lock instead of creating the same snapshot.
        let lock = File::create(vms_dir.join("lock")).with_context(failed)?;
        let lock = Flock::lock(lock, FlockArg::LockExclusive);
        let _lock = lock
            .map_err(|(_, error)| anyhow!(error))
            .with_context(failed)?;
        let snapshot = Snapshot {
            memory: dir.join("memory"),
            state: dir.join("state"),
            key,
            _unnamed: Vec::new(),
        };
        if dir.is_dir() {
            // Update the modification time, because the most recently used snapshots are kept.
            let used = File::open(&dir)?.set_modified(std::time::SystemTime::now());
            used.with_context(|| {
                format!(
                    "failed to update the modification time of {}",
                    dir.display()
                )
            })?;
            return Ok(snapshot);
        }
        notify(&format!(
            "booting the VM and caching its snapshot in {}",
            dir.display()
        ));
        remove_unfinished(&vms_dir)?;
        let new = tempfile::Builder::new()
            .prefix(UNFINISHED)
            .tempdir_in(&vms_dir)
            .with_context(failed)?;
        let archive = new.path().join("archive");
        image.write(&archive)?;
        let kernel = image.kernel().display().to_string();
        // `nokaslr` keeps the kernel's address from being random. `norandmaps` puts a binary's code at the same
        // address in every process, so that QEMU translates it only once.
        let command_line = format!(
            "console=ttyS0 nokaslr norandmaps quiet panic=-1 mitigations=off clocksource=tsc tsc=reliable rdinit={BINARY} -- {SUBCOMMAND}"
        );
        let boot = [
            "-kernel",
            &kernel,
            "-initrd",
            &archive.display().to_string(),
            "-append",
            &command_line,
        ];
        let memory = new.path().join("memory");
        File::create(&memory)?.set_len(MEMORY)?;
        Mailbox::create(&new.path().join("mailbox"), None)?;
        let files = Files {
            memory: (&memory, Memory::Written),
            dir: new.path(),
        };
        let mut vm = Qemu::start(&files, &boot, false)?;
        vm.resume()?;
        ensure!(
            vm.wait(keep_on)?,
            "the VM failed to boot; {}",
            vm.last_lines()
        );
        vm.save(&new.path().join("state"))?;
        fs::remove_file(&archive).with_context(failed)?;
        fs::rename(new.path(), &dir).with_context(failed)?;
        remove_old(&vms_dir)?;
        Ok(snapshot)
    }

    /// Returns a key that two VMs share only if they produce the same run for a given seed.
    pub fn key(&self) -> &str {
        &self.key
    }

    /// Runs a copy of the VM to completion. `watch` receives the job's elapsed time many times per second, and can
    /// return `false` to stop the VM.
    pub fn run(
        &self,
        order: &Order<'_>,
        screen: Screen,
        watch: &mut dyn FnMut(Duration) -> bool,
    ) -> anyhow::Result<Ended> {
        let dir = tempdir()?;
        let mailbox = Mailbox::create(&dir.path().join("mailbox"), Some(order))?;
        self.resume(mailbox, screen, dir.path(), watch)
    }

    fn resume(
        &self,
        mailbox: Mailbox,
        screen: Screen,
        dir: &Path,
        watch: &mut dyn FnMut(Duration) -> bool,
    ) -> anyhow::Result<Ended> {
        let files = Files {
            memory: (&self.memory, Memory::Copied),
            dir,
        };
        let more = ["-incoming", "defer"];
        let mut vm = Qemu::start(&files, &more, screen == Screen::Terminal)?;
        vm.load(&self.state)?;
        let is_paused = vm.wait_for_job(&|| mailbox.elapsed(), watch)?;
        if is_paused || (screen == Screen::None && mailbox.result().is_none()) {
            bail!(
                "the VM stopped without finishing its job; {}",
                vm.last_lines()
            );
        }
        Ok(Ended { mailbox })
    }

    /// Runs a copy of the VM until job time `at` and takes another snapshot there.
    pub fn later(
        &self,
        order: &Order<'_>,
        at: Duration,
        watch: &mut dyn FnMut(Duration) -> bool,
    ) -> anyhow::Result<Snapshot> {
        let order = Order {
            halt: Some((at, Halt::Snapshot)),
            ..order.clone()
        };
        let temporary = tempdir()?;
        let dir = temporary.path();
        let memory = dir.join("memory");
        copy_with_holes(&self.memory, &memory)?;
        let mailbox = Mailbox::create(&dir.join("mailbox"), Some(&order))?;
        let files = Files {
            memory: (&memory, Memory::Written),
            dir,
        };
        let mut vm = Qemu::start(&files, &["-incoming", "defer"], false)?;
        vm.load(&self.state)?;
        ensure!(
            vm.wait_for_job(&|| mailbox.elapsed(), watch)?,
            "the run finished before the requested time of {}.{:03} s",
            at.as_secs(),
            at.subsec_millis()
        );
        let state = dir.join("state");
        vm.save(&state)?;
        let unnamed = vec![File::open(memory)?, File::open(state)?];
        let path = |file: &File| {
            let (process, number) = (std::process::id(), file.as_raw_fd());
            PathBuf::from(format!("/proc/{process}/fd/{number}"))
        };
        Ok(Snapshot {
            memory: path(&unnamed[0]),
            state: path(&unnamed[1]),
            key: self.key.clone(),
            _unnamed: unnamed,
        })
    }

    /// Resumes a snapshot from [`Snapshot::later`] with a different seed.
    pub fn branch(
        &self,
        order: &Order<'_>,
        seed: u64,
        watch: &mut dyn FnMut(Duration) -> bool,
    ) -> anyhow::Result<Ended> {
        let dir = tempdir()?;
        let mut mailbox = Mailbox::create(&dir.path().join("mailbox"), Some(order))?;
        mailbox.set_next_seed(seed);
        self.resume(mailbox, Screen::None, dir.path(), watch)
    }
}

/// Creates a temporary directory that is removed on drop.
fn tempdir() -> anyhow::Result<TempDir> {
    tempfile::tempdir().context("failed to create a temporary directory")
}

/// Removes incomplete snapshots that a killed process has left. The caller must hold the lock.
fn remove_unfinished(vms_dir: &Path) -> anyhow::Result<()> {
    let failed = || format!("failed to clean up {}", vms_dir.display());
    for entry in fs::read_dir(vms_dir).with_context(failed)? {
        let entry = entry.with_context(failed)?;
        if entry.file_name().to_string_lossy().starts_with(UNFINISHED) {
            fs::remove_dir_all(entry.path()).with_context(failed)?;
        }
    }
    Ok(())
}

/// Removes all but the most recently used snapshots. VMs that are running from a removed snapshot are unaffected.
fn remove_old(vms_dir: &Path) -> anyhow::Result<()> {
    let failed = || format!("failed to clean up {}", vms_dir.display());
    let mut all = Vec::new();
    for entry in fs::read_dir(vms_dir).with_context(failed)? {
        let data = entry.as_ref().map(|entry| entry.metadata());
        if let (Ok(entry), Ok(Ok(data))) = (&entry, data)
            && data.is_dir()
        {
            all.push((data.modified().with_context(failed)?, entry.path()));
        }
    }
    all.sort();
    let mut old = all.iter().rev().skip(KEPT);
    old.try_for_each(|(_, path)| fs::remove_dir_all(path).with_context(failed))
}

/// Copies a file and keeps it sparse.
fn copy_with_holes(from: &Path, to: &Path) -> anyhow::Result<()> {
    let mut copy = Command::new("cp");
    copy.args(["--sparse=always", "--reflink=auto"]);
    let copy = copy
        .arg(from)
        .arg(to)
        .output()
        .context("failed to start cp")?;
    let error = String::from_utf8_lossy(&copy.stderr);
    ensure!(
        copy.status.success(),
        "failed to copy the VM's memory: {}",
        error.trim()
    );
    Ok(())
}
