//! A dedicated thread that forks all nodes.
//!
//! `PR_SET_PDEATHSIG` is tied to the forking *thread*, so a node started from a pool thread would die when the pool
//! retires that thread. The spawner thread lives as long as its runtime, and its nodes die when it exits for any
//! reason. [`super::guard`] handles the binaries for which the kernel ignores `PR_SET_PDEATHSIG`.

use std::io;
use std::os::unix::process::CommandExt;
use std::process::{Child, Command};
use std::sync::mpsc;
use std::thread;

use nix::sys::prctl::set_pdeathsig;
use nix::sys::signal::{SigHandler, Signal, signal};
use nix::unistd::getppid;
use tokio::sync::oneshot;

type Job = (Command, oneshot::Sender<io::Result<Child>>);

pub(super) struct Spawner {
    jobs: mpsc::Sender<Job>,
}

impl Spawner {
    pub(super) fn start() -> io::Result<Self> {
        let (jobs, inbox) = mpsc::channel::<Job>();
        thread::Builder::new()
            .name("spawner".into())
            .spawn(move || {
                for (mut command, reply_tx) in inbox {
                    if let Err(Ok(mut orphan)) = reply_tx.send(command.spawn()) {
                        // The caller was cancelled, so kill the new child, which nothing else would ever stop.
                        let _ = orphan.kill();
                        let _ = orphan.wait();
                    }
                }
            })?;
        Ok(Self { jobs })
    }

    /// Spawns `command` as the leader of a new process group that dies with keyquake.
    ///
    /// SIGCHLD and SIGTERM are reset to their default actions, because keyquake may have been started with these
    /// signals ignored. A node must be able to wait for its children, and must exit on SIGTERM.
    pub(super) async fn spawn(&self, mut command: Command) -> io::Result<Child> {
        let suite = nix::unistd::getpid();
        command.process_group(0);
        let bind_to_suite = move || {
            set_pdeathsig(Signal::SIGKILL)?;
            // keyquake may have died before `set_pdeathsig` took effect.
            if getppid() != suite {
                return Err(io::Error::from(io::ErrorKind::BrokenPipe));
            }
            for inherited in [Signal::SIGCHLD, Signal::SIGTERM] {
                // SAFETY: the default action does not run any code in this process.
                unsafe { signal(inherited, SigHandler::SigDfl) }?;
            }
            Ok(())
        };
        // SAFETY: the closure only makes system calls. It does not allocate or take locks.
        unsafe { command.pre_exec(bind_to_suite) };
        let (reply_tx, result) = oneshot::channel();
        let thread_exited = || io::Error::other("the spawner thread has exited");
        self.jobs
            .send((command, reply_tx))
            .map_err(|_| thread_exited())?;
        result.await.map_err(|_| thread_exited())?
    }
}
