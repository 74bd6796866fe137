//! Opens a debug shell while all other processes are stopped.

use std::fs::{self, File};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;

use anyhow::Context;
use nix::sys::signal::{Signal, kill};
use nix::unistd::{Pid, setsid};
use walkdir::WalkDir;

/// The second serial port, which the host connects to its terminal.
const TERMINAL: &str = "/dev/ttyS1";
/// The script that the shell runs at startup.
pub const START_FILE: &str = "/etc/keyquake-shell";

/// Stops all other processes, unpacks the `tools` archive, and runs a shell until the user exits it. `job` is the
/// process that may be serving FUSE disks.
pub fn open(job: u32, tools: &[u8]) -> anyhow::Result<()> {
    copy_served_disks(job)?;
    kill(Pid::from_raw(-1), Signal::SIGSTOP).context("failed to stop the processes")?;
    // Do not overwrite any of the run's binaries with a tool that has the same path.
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
        // SAFETY: the call takes no pointers, and standard input is the terminal.
        let taken = unsafe { libc::ioctl(0, libc::TIOCSCTTY, 0) };
        nix::errno::Errno::result(taken)?;
        Ok(())
    };
    // SAFETY: the closure only makes system calls and does not allocate.
    unsafe { shell.pre_exec(own_session) };
    shell.status().context("failed to start the shell")?;
    Ok(())
}

/// Copies the contents of the nodes' FUSE disks. The job process is their FUSE server, so they become unreadable once
/// it is stopped.
fn copy_served_disks(job: u32) -> anyhow::Result<()> {
    let mountinfo = fs::read_to_string(format!("/proc/{job}/mountinfo"))?;
    let served =
        keyquake_cluster::mounts(&mountinfo).filter(|mount| mount.fs_type.starts_with("fuse"));
    let served = Vec::from_iter(served.map(|mount| mount.mount_point.display().to_string()));
    if served.is_empty() {
        return Ok(());
    }
    // Stop the nodes so that they cannot modify the disks during the copy.
    for process in fs::read_dir("/proc")? {
        let number = process?.file_name().to_string_lossy().parse::<i32>();
        if let Ok(number) = number
            && number != 1
            && number != job as i32
        {
            // The process may have just exited.
            let _ = kill(Pid::from_raw(number), Signal::SIGSTOP);
        }
    }
    for dir in served {
        copy(
            Path::new(&format!("/proc/{job}/root{dir}")),
            Path::new(&dir),
        )
        .with_context(|| format!("failed to copy the disk {dir}"))?;
    }
    Ok(())
}

fn copy(from: &Path, to: &Path) -> anyhow::Result<()> {
    for entry in WalkDir::new(from) {
        let entry = entry?;
        let to = to.join(entry.path().strip_prefix(from)?);
        if entry.file_type().is_dir() {
            fs::create_dir_all(to)?;
        } else {
            fs::copy(entry.path(), to)?;
        }
    }
    Ok(())
}
