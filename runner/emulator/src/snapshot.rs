//! Snapshots of an emulated machine, and runs that go on from them.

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
use super::{PROGRAM, WORD};

/// Snapshots that are kept, newest first. Each takes some 400 MB.
const KEPT: usize = 4;

/// The beginning of the name of a snapshot that is being made.
const UNFINISHED: &str = ".new-";

/// A machine at one moment: its memory, and all else.
pub struct Snapshot {
    memory: PathBuf,
    /// All but the memory.
    state: PathBuf,
    key: String,
    /// The files, if they have no names any more: nothing is left behind then, whatever kills this process.
    _unnamed: Vec<File>,
}

/// The end of a run in an emulated machine.
pub struct Ended {
    mailbox: Mailbox,
}

impl Ended {
    /// The job's result; an error if it has failed.
    pub fn result(&self) -> anyhow::Result<&[u8]> {
        let result = self.mailbox.result();
        let result = result.context("the machine ended before its job did")?;
        result.map_err(|error| anyhow!(error))
    }
}

/// What a person sees of a machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Screen {
    None,
    /// The terminal of this process, for the shell.
    Terminal,
}

impl Snapshot {
    /// The snapshot of a machine with this image, taken when it was ready for its job. It is made, if the cache does
    /// not have it; `tell` learns of that. `keep_on` is asked many times a second whether to wait any longer.
    pub fn open(
        cache: &Path,
        image: &Image,
        tell: &dyn Fn(&str),
        keep_on: &mut dyn FnMut() -> bool,
    ) -> anyhow::Result<Snapshot> {
        let key = image.key().to_owned();
        let machines = cache.join("machines");
        let folder = machines.join(&key);
        let failed = || format!("failed to make {}", machines.display());
        fs::create_dir_all(&machines).with_context(failed)?;
        // Others wait, in place of making the same.
        let lock = File::create(machines.join("lock")).with_context(failed)?;
        let lock = Flock::lock(lock, FlockArg::LockExclusive);
        let _lock = lock
            .map_err(|(_, error)| anyhow!(error))
            .with_context(failed)?;
        let snapshot = Snapshot {
            memory: folder.join("memory"),
            state: folder.join("state"),
            key,
            _unnamed: Vec::new(),
        };
        if folder.is_dir() {
            // The newest ones are kept.
            let used = File::open(&folder)?.set_modified(std::time::SystemTime::now());
            used.with_context(|| format!("failed to use {}", folder.display()))?;
            return Ok(snapshot);
        }
        tell(&format!(
            "booting the emulated machine, which is then kept in {}",
            folder.display()
        ));
        remove_unfinished(&machines)?;
        let new = tempfile::Builder::new()
            .prefix(UNFINISHED)
            .tempdir_in(&machines)
            .with_context(failed)?;
        let archive = new.path().join("archive");
        image.write(&archive)?;
        let kernel = image.kernel().display().to_string();
        // `nokaslr`: the kernel's place in memory would be random. `norandmaps`: a program's code lies at the same address in
        // all processes, so that QEMU translates it once.
        let command_line = format!(
            "console=ttyS0 nokaslr norandmaps quiet panic=-1 mitigations=off clocksource=tsc tsc=reliable rdinit={PROGRAM} -- {WORD}"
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
            folder: new.path(),
        };
        let mut machine = Qemu::start(&files, &boot, false)?;
        machine.go_on()?;
        ensure!(
            machine.wait(keep_on)?,
            "the emulated machine did not boot; {}",
            machine.last_lines()
        );
        machine.save(&new.path().join("state"))?;
        fs::remove_file(&archive).with_context(failed)?;
        fs::rename(new.path(), &folder).with_context(failed)?;
        remove_old(&machines)?;
        Ok(snapshot)
    }

    /// The same only for machines that make the same run of a seed.
    pub fn key(&self) -> &str {
        &self.key
    }

    /// Runs a copy of the machine to its end. `watch` learns many times a second how far the job has come, and ends the
    /// machine by saying false.
    pub fn run(
        &self,
        order: &Order<'_>,
        screen: Screen,
        watch: &mut dyn FnMut(Duration) -> bool,
    ) -> anyhow::Result<Ended> {
        let folder = tempdir()?;
        let mailbox = Mailbox::create(&folder.path().join("mailbox"), Some(order))?;
        self.go_on(mailbox, screen, folder.path(), watch)
    }

    fn go_on(
        &self,
        mailbox: Mailbox,
        screen: Screen,
        folder: &Path,
        watch: &mut dyn FnMut(Duration) -> bool,
    ) -> anyhow::Result<Ended> {
        let files = Files {
            memory: (&self.memory, Memory::Copied),
            folder,
        };
        let more = ["-incoming", "defer"];
        let mut machine = Qemu::start(&files, &more, screen == Screen::Terminal)?;
        machine.load(&self.state)?;
        let is_paused = machine.wait_for_job(&|| mailbox.elapsed(), watch)?;
        if is_paused || (screen == Screen::None && mailbox.result().is_none()) {
            bail!(
                "the emulated machine came to no end; {}",
                machine.last_lines()
            );
        }
        Ok(Ended { mailbox })
    }

    /// Runs a copy of the machine up to a moment of its job, and takes another snapshot there.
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
        let folder = temporary.path();
        let memory = folder.join("memory");
        copy_with_holes(&self.memory, &memory)?;
        let mailbox = Mailbox::create(&folder.join("mailbox"), Some(&order))?;
        let files = Files {
            memory: (&memory, Memory::Written),
            folder,
        };
        let mut machine = Qemu::start(&files, &["-incoming", "defer"], false)?;
        machine.load(&self.state)?;
        ensure!(
            machine.wait_for_job(&|| mailbox.elapsed(), watch)?,
            "the run ended before {}.{:03} s",
            at.as_secs(),
            at.subsec_millis()
        );
        let state = folder.join("state");
        machine.save(&state)?;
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

    /// Goes on from a snapshot of [`Snapshot::later`], with another seed.
    pub fn branch(
        &self,
        order: &Order<'_>,
        seed: u64,
        watch: &mut dyn FnMut(Duration) -> bool,
    ) -> anyhow::Result<Ended> {
        let folder = tempdir()?;
        let mut mailbox = Mailbox::create(&folder.path().join("mailbox"), Some(order))?;
        mailbox.go_on_with(seed);
        self.go_on(mailbox, Screen::None, folder.path(), watch)
    }
}

/// A folder that is gone with the end of the scope.
fn tempdir() -> anyhow::Result<TempDir> {
    tempfile::tempdir().context("failed to make a temporary folder")
}

/// Removes snapshots that a killed process was making. The caller has the lock.
fn remove_unfinished(machines: &Path) -> anyhow::Result<()> {
    let failed = || format!("failed to clear {}", machines.display());
    for entry in fs::read_dir(machines).with_context(failed)? {
        let entry = entry.with_context(failed)?;
        if entry.file_name().to_string_lossy().starts_with(UNFINISHED) {
            fs::remove_dir_all(entry.path()).with_context(failed)?;
        }
    }
    Ok(())
}

/// Removes all snapshots but the newest ones. Machines that run from one of them go on.
fn remove_old(machines: &Path) -> anyhow::Result<()> {
    let failed = || format!("failed to clear {}", machines.display());
    let mut all = Vec::new();
    for entry in fs::read_dir(machines).with_context(failed)? {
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

/// Copies a file without its holes.
fn copy_with_holes(from: &Path, to: &Path) -> anyhow::Result<()> {
    let mut copy = Command::new("cp");
    copy.args(["--sparse=always", "--reflink=auto"]);
    let copy = copy.arg(from).arg(to).output();
    let copy = copy.context("failed to start cp")?;
    let error = String::from_utf8_lossy(&copy.stderr);
    ensure!(
        copy.status.success(),
        "failed to copy the machine's memory: {}",
        error.trim()
    );
    Ok(())
}
