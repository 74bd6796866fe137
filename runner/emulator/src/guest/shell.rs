//! A shell beside processes that stand still.

use std::fs::{self, File};
use std::io;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;

use anyhow::Context;
use nix::sys::signal::{Signal, kill};
use nix::unistd::{Pid, setsid};

/// The second serial line, which the host shows on its terminal.
const TERMINAL: &str = "/dev/ttyS1";
/// Run by the shell when it begins.
pub const START_FILE: &str = "/etc/keyquake-shell";

/// Stops all other processes, unpacks these programs, and waits until the user leaves the shell. `job` is the process that
/// may serve disks.
pub fn open(job: u32, tools: &[u8]) -> anyhow::Result<()> {
    copy_served_disks(job)?;
    kill(Pid::from_raw(-1), Signal::SIGSTOP).context("failed to stop the processes")?;
    // Programs of the run that lie at the same place stay.
    let mut archive = tar::Archive::new(tools);
    archive.set_overwrite(false);
    for entry in archive.entries()? {
        let mut entry = entry?;
        let path = Path::new("/").join(entry.path()?);
        if let Some(parent) = path.parent() {
            fs::create_dir_all(parent)?;
        }
        if !path.exists() {
            entry
                .unpack(&path)
                .with_context(|| format!("failed to unpack {}", path.display()))?;
        }
    }
    let terminal = File::options().read(true).write(true).open(TERMINAL);
    let terminal = terminal.context("failed to open the terminal")?;
    let mut shell = Command::new("/bin/bash");
    shell.args(["--init-file", START_FILE, "-i"]);
    shell
        .stdin(terminal.try_clone()?)
        .stdout(terminal.try_clone()?)
        .stderr(terminal);
    let own_session = || {
        setsid()?;
        // SAFETY: takes plain numbers; standard input is the terminal.
        let taken = unsafe { libc::ioctl(0, libc::TIOCSCTTY, 0) };
        nix::errno::Errno::result(taken)?;
        Ok(())
    };
    // SAFETY: only system calls, which allocate nothing.
    unsafe { shell.pre_exec(own_session) };
    shell.status().context("failed to start the shell")?;
    Ok(())
}

/// Copies disks that the job serves to the nodes, which can't be read once it stands still.
fn copy_served_disks(job: u32) -> anyhow::Result<()> {
    let mounts = fs::read_to_string(format!("/proc/{job}/mounts"))?;
    let served = mounts.lines().filter_map(|line| {
        let mut words = line.split(' ').skip(1);
        let (folder, kind) = (words.next()?, words.next()?);
        kind.starts_with("fuse").then_some(folder)
    });
    let served: Vec<&str> = served.collect();
    if served.is_empty() {
        return Ok(());
    }
    // The nodes must not change them meanwhile.
    for process in fs::read_dir("/proc")? {
        let number = process?.file_name().to_string_lossy().parse::<i32>();
        if let Ok(number) = number
            && number != 1
            && number != job as i32
        {
            // It may just have ended.
            let _ = kill(Pid::from_raw(number), Signal::SIGSTOP);
        }
    }
    for folder in served {
        copy(
            Path::new(&format!("/proc/{job}/root{folder}")),
            Path::new(folder),
        )
        .with_context(|| format!("failed to copy the disk {folder}"))?;
    }
    Ok(())
}

fn copy(from: &Path, to: &Path) -> io::Result<()> {
    fs::create_dir_all(to)?;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let to = to.join(entry.file_name());
        match entry.file_type()?.is_dir() {
            true => copy(&entry.path(), &to)?,
            false => drop(fs::copy(entry.path(), to)?),
        }
    }
    Ok(())
}
