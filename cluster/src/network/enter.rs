//! Moves keyquake into its own network namespace, the hub.
//!
//! The move is first tried in a forked child. On some hosts (Ubuntu 24.04 and later), an unprivileged process can
//! create a user namespace but gets no capabilities in it. Without the trial, keyquake would be stuck in a namespace in
//! which it cannot even bring up the loopback interface.

use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::path::Path;
use std::time::{Duration, Instant};

use nix::mount::{MsFlags, mount};
use nix::sched::{CloneFlags, unshare};
use nix::sys::wait::{WaitStatus, waitpid};
use nix::unistd::{ForkResult, fork, getegid, geteuid};

use super::{NetworkError, NetworkKind, NetworkMode, hub};

/// How long a thread may take to disappear.
const THREAD_EXIT: Duration = Duration::from_secs(1);

/// The reason why this process could not enter its own namespaces.
#[derive(Debug, thiserror::Error)]
pub enum EnterError {
    #[error(
        "no permission to create network namespaces: {detail}; run as root, \
         enable unprivileged user namespaces ({hint}), or pass --network loopback"
    )]
    NotPossible {
        /// The step that failed, and the kernel's error.
        detail: String,
        /// The host setting that would allow the step to succeed.
        hint: String,
    },
    #[error(
        "no permission to mount disks for the nodes: {detail}; run as root, enable unprivileged user namespaces \
         ({hint}), or use --runtime docker"
    )]
    NoMounts { detail: String, hint: String },
    #[error(
        "network namespaces are unusable on this host: {detail}; use a kernel with bridge and veth support \
         (CONFIG_BRIDGE, CONFIG_VETH), or pass --network loopback"
    )]
    NoUse { detail: String },
    /// Only a single-threaded process can move into a namespace as a whole.
    #[error(
        "namespaces must be entered before any thread is started, but {threads} threads are running"
    )]
    Threads { threads: usize },
    #[error(
        "failed to enter a network namespace, although a child process was able to: {detail}; try again, \
         or pass --network loopback"
    )]
    Unexpected { detail: String },
}

/// Moves this process into a new network namespace and sets it up as the hub. Call this from `main`, before any
/// thread or runtime is started. See [`allow_own_networks`] for the errors.
pub fn enter_own_network(mode: NetworkMode) -> Result<NetworkKind, EnterError> {
    let kind = allow_own_networks(mode)?;
    if kind == NetworkKind::Namespace {
        enter_own_hub()?;
    }
    Ok(kind)
}

/// Determines which kind of network this process can use, and prepares its threads to call [`enter_own_hub`]. Call
/// this from `main`, before any thread or runtime is started.
///
/// Root needs no preparation. Any other process moves into a user namespace in which it keeps its UID. If that is not
/// allowed, `Auto` falls back to `Loopback` and records the reason, whereas `Namespace` fails.
pub fn allow_own_networks(mode: NetworkMode) -> Result<NetworkKind, EnterError> {
    if mode == NetworkMode::Loopback {
        return Ok(NetworkKind::Loopback {
            why: "loopback was requested".into(),
        });
    }
    check_single_thread()?;
    if let Err(refusal) = in_child(|| enter(Attempt::Trial)) {
        return match mode {
            NetworkMode::Auto => Ok(NetworkKind::Loopback { why: refusal.why() }),
            _ => Err(refusal.into()),
        };
    }
    let alone = || unshare(CloneFlags::CLONE_NEWNET).map_err(|e| Refusal::other(e.to_string()));
    if in_child(alone).is_err() {
        enter_user_namespace(CloneFlags::empty())
            .map_err(|detail| EnterError::Unexpected { detail })?;
    }
    Ok(NetworkKind::Namespace)
}

/// Moves the calling thread, and any thread that it starts later, into a new network namespace and sets it up as the
/// hub. This lets one process run several clusters concurrently. [`allow_own_networks`] must have confirmed that
/// namespaces are available.
pub fn enter_own_hub() -> Result<(), EnterError> {
    enter(Attempt::Real).map_err(|refusal| EnterError::Unexpected {
        detail: refusal.detail,
    })
}

/// Moves this process into a new mount namespace, so that it can mount disks that disappear when it exits. Call this
/// from `main`, after [`enter_own_network`] and before any thread is started.
pub fn enter_own_mounts() -> Result<(), EnterError> {
    check_single_thread()?;
    let refused = |detail| EnterError::NoMounts {
        detail,
        hint: blocking_setting(),
    };
    isolate(CloneFlags::CLONE_NEWNS).map_err(refused)?;
    let none = None::<&str>;
    // Host mounts still propagate into this namespace, but not the other way around.
    mount(none, "/", none, MsFlags::MS_SLAVE | MsFlags::MS_REC, none).map_err(|error| {
        refused(format!(
            "failed to stop mounts from propagating to the host: {error}"
        ))
    })
}

/// Returns whether nodes that run as processes can have disks that simulate power loss, which requires FUSE and
/// permission to mount. Call this from `main`, after [`allow_own_networks`] and before any thread is started.
pub fn can_lose_power() -> bool {
    check_fuse().is_ok() && check_own_mounts().is_ok()
}

/// Fails if this user cannot open the FUSE device.
pub fn check_fuse() -> io::Result<()> {
    let opened = File::options()
        .read(true)
        .write(true)
        .open(forgetful_disk::DEVICE);
    opened.map(drop)
}

/// Returns the reason why [`enter_own_mounts`] would fail. A process with several threads cannot test that, and finds
/// out when it mounts.
pub fn check_own_mounts() -> Result<(), String> {
    if thread_count() > 1 {
        return Ok(());
    }
    let mounts = || enter_own_mounts().map_err(|error| Refusal::other(error.to_string()));
    in_child(mounts).map_err(|refusal| refusal.detail)
}

fn thread_count() -> usize {
    fs::read_dir("/proc/self/task").map_or(1, |tasks| tasks.count())
}

fn check_single_thread() -> Result<(), EnterError> {
    // The kernel still lists a thread briefly after it has been joined.
    let deadline = Instant::now() + THREAD_EXIT;
    loop {
        match thread_count() {
            ..=1 => return Ok(()),
            threads if Instant::now() > deadline => return Err(EnterError::Threads { threads }),
            _ => std::thread::sleep(Duration::from_millis(1)),
        }
    }
}

/// The reason why a setup step failed.
#[derive(Debug)]
struct Refusal {
    /// Whether more privileges would help.
    permission: bool,
    detail: String,
}

impl Refusal {
    fn other(detail: String) -> Self {
        Self {
            permission: false,
            detail,
        }
    }

    /// Returns the message that explains why a run falls back to the loopback network.
    fn why(self) -> String {
        if self.permission {
            let hint = blocking_setting();
            format!(
                "no permission to create network namespaces: {}; to use them, run as root or enable unprivileged \
                 user namespaces ({hint})",
                self.detail
            )
        } else {
            format!(
                "network namespaces are unusable on this host: {}",
                self.detail
            )
        }
    }
}

impl From<Refusal> for EnterError {
    fn from(refusal: Refusal) -> Self {
        let detail = refusal.detail;
        if refusal.permission {
            EnterError::NotPossible {
                detail,
                hint: blocking_setting(),
            }
        } else {
            EnterError::NoUse { detail }
        }
    }
}

#[derive(Clone, Copy)]
enum Attempt {
    Trial,
    Real,
}

fn enter(attempt: Attempt) -> Result<(), Refusal> {
    isolate(CloneFlags::CLONE_NEWNET).map_err(|detail| Refusal {
        permission: true,
        detail,
    })?;
    // A single-threaded runtime spawns no threads, and it is dropped before this function returns.
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(|error| {
            Refusal::other(format!(
                "failed to start an async runtime for netlink: {error}"
            ))
        })?;
    let built = runtime.block_on(async {
        match attempt {
            Attempt::Trial => hub::try_build().await,
            Attempt::Real => hub::build().await,
        }
    });
    built.map_err(|error| Refusal {
        // On some hosts, the namespace can be created but grants no capabilities.
        permission: matches!(&error, NetworkError::Io { source, .. } if source.kind() == io::ErrorKind::PermissionDenied),
        detail: error.to_string(),
    })
}

/// Unshares the `wanted` namespaces, falling back to a new user namespace if that is not permitted.
fn isolate(wanted: CloneFlags) -> Result<(), String> {
    let Err(plain) = unshare(wanted) else {
        return Ok(());
    };
    enter_user_namespace(wanted).map_err(|error| {
        let wanted = if wanted.contains(CloneFlags::CLONE_NEWNET) {
            "CLONE_NEWNET"
        } else {
            "CLONE_NEWNS"
        };
        format!("unshare({wanted}) failed with {plain}, and a retry with CLONE_NEWUSER failed with {error}")
    })
}

/// Enters a new user namespace that keeps the current UID and GID, along with the `inner` namespaces.
fn enter_user_namespace(inner: CloneFlags) -> Result<(), String> {
    let (user, group) = (geteuid(), getegid());
    unshare(CloneFlags::CLONE_NEWUSER | inner).map_err(|error| error.to_string())?;
    let write = |file: &str, text: String| {
        fs::write(file, &text).map_err(|error| format!("writing {text:?} to {file}: {error}"))
    };
    write("/proc/self/setgroups", "deny".into())?;
    write("/proc/self/uid_map", format!("{user} {user} 1"))?;
    write("/proc/self/gid_map", format!("{group} {group} 1"))
}

/// The child's exit code for failures caused by missing privileges. Other failures use `NO_USE`.
const NO_PERMISSION: i32 = 1;
const NO_USE: i32 = 2;

/// Runs `trial` in a forked child. The exit code gives the kind of failure, and a pipe carries the details.
fn in_child(trial: impl FnOnce() -> Result<(), Refusal>) -> Result<(), Refusal> {
    let failed = |what: &str, error: io::Error| Refusal::other(format!("{what}: {error}"));
    let (mut reader, mut writer) = io::pipe().map_err(|error| failed("pipe", error))?;
    // SAFETY: the caller has checked that this process is single-threaded, so the child's state is consistent. The
    // child never leaves this block.
    match unsafe { fork() }.map_err(|error| failed("fork", error.into()))? {
        ForkResult::Child => {
            let code = match trial() {
                Ok(()) => 0,
                Err(refusal) => {
                    let _ = writer.write_all(refusal.detail.as_bytes());
                    if refusal.permission {
                        NO_PERMISSION
                    } else {
                        NO_USE
                    }
                }
            };
            // SAFETY: `_exit` terminates the child without running the parent's exit handlers.
            unsafe { libc::_exit(code) }
        }
        ForkResult::Parent { child } => {
            drop(writer);
            let mut detail = String::new();
            let read = reader.read_to_string(&mut detail);
            let status = waitpid(child, None)
                .map_err(|error| failed("failed to wait for the test process", error.into()))?;
            match status {
                WaitStatus::Exited(_, 0) => Ok(()),
                WaitStatus::Exited(_, code @ (NO_PERMISSION | NO_USE)) => Err(Refusal {
                    permission: code == NO_PERMISSION,
                    detail,
                }),
                other => Err(Refusal::other(format!(
                    "the child process that tests namespace support terminated with {other:?} (reading its output \
                     returned {read:?})"
                ))),
            }
        }
    }
}

/// Returns a hint that explains how to change the host setting that is most likely blocking user namespaces.
fn blocking_setting() -> String {
    let settings = [
        (
            "/proc/sys/kernel/apparmor_restrict_unprivileged_userns",
            "1",
            "sysctl -w kernel.apparmor_restrict_unprivileged_userns=0",
        ),
        (
            "/proc/sys/kernel/unprivileged_userns_clone",
            "0",
            "sysctl -w kernel.unprivileged_userns_clone=1",
        ),
        (
            "/proc/sys/user/max_user_namespaces",
            "0",
            "sysctl -w user.max_user_namespaces=10000",
        ),
        (
            "/proc/sys/user/max_net_namespaces",
            "0",
            "sysctl -w user.max_net_namespaces=10000",
        ),
    ];
    let blocking = settings.iter().find(|(file, bad, _)| {
        fs::read_to_string(Path::new(file)).is_ok_and(|value| value.trim() == *bad)
    });
    blocking.map_or_else(
        || {
            "in a container, grant CAP_SYS_ADMIN or use a seccomp profile that allows unshare"
                .into()
        },
        |(_, _, remedy)| (*remedy).into(),
    )
}
