//! The code that runs inside the VM.
//!
//! The init process sets up the VM and starts the [`GuestJob`] as a separate process. Once the job is ready, the VM
//! pauses for the snapshot. From then on, the run depends only on the input that the host writes to the mailbox (shared
//! memory).

mod connections;
mod job;
mod random;
mod scheduling;
mod setup;
mod shell;

use std::io::{Read, Write};
use std::process::{Child, Command, ExitCode, Stdio};
use std::time::Duration;

use anyhow::Context;
use nix::sys::reboot::{RebootMode, reboot};
use nix::time::{ClockId, ClockNanosleepFlags, clock_gettime, clock_nanosleep};

pub use connections::{GuestConnection, connections};
pub use job::GuestJob;
pub use shell::START_FILE;

use super::mailbox::Mailbox;
use super::{BINARY, SUBCOMMAND};

/// How often the init process checks whether it is time to halt the VM for a snapshot or a debug shell.
const TICK: Duration = Duration::from_millis(10);
/// After the VM resumes from a snapshot with a new seed, processes are stalled for a random time in each of this many
/// [`TICK`]s, so that the run diverges from other runs.
const DISTURBED: u32 = 20;

/// Runs as the VM's init process, and powers the VM off at the end.
pub fn first_process() -> ExitCode {
    if let Err(error) = run() {
        eprintln!("{error:#}");
    }
    let Err(error) = reboot(RebootMode::RB_POWER_OFF);
    eprintln!("failed to power off the VM: {error}");
    ExitCode::FAILURE
}

fn run() -> anyhow::Result<()> {
    setup::set_up()?;
    random::add(0)?;
    let mut mailbox =
        Mailbox::in_guest().context("failed to map the memory shared with the host")?;
    let mut job = Command::new(BINARY)
        .args([SUBCOMMAND, "job"])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .context("failed to start the job")?;
    let ready = job.stdout.as_mut().map(|from| from.read_exact(&mut [0]));
    ready.context("the job has no stdout")??;
    pause()?;
    random::add(mailbox.seed())?;
    let start_signal = job.stdin.as_mut().map(|to| to.write_all(&[0]));
    start_signal.context("the job has no stdin")??;
    watch(&mut mailbox, &mut job)
}

/// Periodically checks whether the VM has to halt, until the job exits. The checks happen at the same times in every
/// run.
fn watch(mailbox: &mut Mailbox, job: &mut Child) -> anyhow::Result<()> {
    setup::run_before_all_others()?;
    let mut next = now()?;
    let mut disturbed = 0;
    while job.try_wait()?.is_none() {
        next += TICK;
        let until = next.into();
        clock_nanosleep(
            ClockId::CLOCK_MONOTONIC,
            ClockNanosleepFlags::TIMER_ABSTIME,
            &until,
        )?;
        if mailbox.is_due(now()?) {
            mailbox.forget_halt();
            if let Some(tools) = mailbox.tools() {
                return shell::open(job.id(), tools);
            }
            pause()?;
            random::add(mailbox.next_seed())?;
            disturbed = DISTURBED;
        }
        if disturbed > 0 {
            disturbed -= 1;
            random::disturb()?;
        }
    }
    Ok(())
}

fn now() -> anyhow::Result<Duration> {
    Ok(clock_gettime(ClockId::CLOCK_MONOTONIC)?.into())
}

/// Pauses the VM until the host resumes either this VM or a copy of it.
fn pause() -> anyhow::Result<()> {
    #[cfg(target_arch = "x86_64")]
    {
        use super::qemu::PAUSE_PORT;

        // SAFETY: the call takes no pointers.
        let allowed = unsafe { libc::ioperm(PAUSE_PORT.into(), 1, 1) };
        anyhow::ensure!(
            allowed == 0,
            "failed to get access to the I/O port that pauses the VM"
        );
        // SAFETY: the port has no other purpose.
        unsafe { std::arch::asm!("out dx, al", in("dx") PAUSE_PORT, in("al") 1_u8) };
    }
    Ok(())
}
