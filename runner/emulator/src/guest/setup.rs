//! Prepares the VM for running processes.

use std::fs::{self, File};

use anyhow::Context;
use nix::kmod::{ModuleInitFlags, finit_module};
use nix::mount::{MsFlags, mount};
use nix::sys::resource::{Resource, setrlimit};
use nix::unistd::{dup2_stderr, dup2_stdin, dup2_stdout};

const MOUNTS: [(&str, &str); 7] = [
    ("proc", "/proc"),
    ("sysfs", "/sys"),
    ("devtmpfs", "/dev"),
    ("cgroup2", "/sys/fs/cgroup"),
    ("tmpfs", "/tmp"),
    ("tmpfs", "/run"),
    ("tmpfs", "/cluster"),
];
const OPEN_FILES: u64 = 1 << 16;

pub fn set_up() -> anyhow::Result<()> {
    for (kind, dir) in MOUNTS {
        let mounted = mount(Some(kind), dir, Some(kind), MsFlags::empty(), None::<&str>);
        mounted.with_context(|| format!("failed to mount {dir}"))?;
    }
    // Attach the standard streams to the console, which did not exist yet when the kernel started this process.
    let console = File::options()
        .read(true)
        .write(true)
        .open("/dev/console")?;
    dup2_stdin(&console)?;
    dup2_stdout(&console)?;
    dup2_stderr(&console)?;
    let mut modules: Vec<_> = fs::read_dir("/modules")?.collect::<Result<_, _>>()?;
    modules.sort_by_key(|module| module.file_name());
    for module in modules {
        let file = File::open(module.path())?;
        let loaded = finit_module(&file, c"", ModuleInitFlags::empty());
        loaded.with_context(|| format!("failed to load {}", module.path().display()))?;
    }
    setrlimit(Resource::RLIMIT_NOFILE, OPEN_FILES, OPEN_FILES)?;
    // SAFETY: no other thread is running.
    unsafe {
        std::env::set_var("PATH", "/bin:/usr/bin:/sbin:/usr/sbin");
        std::env::set_var("HOME", "/tmp");
    }
    std::env::set_current_dir("/cluster")?;
    Ok(())
}

/// Gives this process real-time priority, so that it preempts all others.
pub fn run_before_all_others() -> anyhow::Result<()> {
    let priority = libc::sched_param { sched_priority: 50 };
    // SAFETY: the kernel only reads the priority.
    let set = unsafe { libc::sched_setscheduler(0, libc::SCHED_FIFO, &priority) };
    nix::errno::Errno::result(set).context("failed to set real-time priority")?;
    Ok(())
}
