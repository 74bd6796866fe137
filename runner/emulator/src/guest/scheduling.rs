//! Varies thread scheduling based on the seed. By default, on a single idle CPU, each operation completes before the
//! next one starts and a woken thread runs immediately. Race conditions only appear with other interleavings.

use anyhow::Context;
use nix::errno::Errno;
use nix::sys::prctl::set_timerslack;

use super::TICK;

/// Changes the timer slack and scheduling policy of this thread and of all threads and processes that it starts. Any
/// four consecutive seeds cover every combination of the two settings, and seed 1 uses the kernel's defaults.
pub fn vary(seed: u64) -> anyhow::Result<()> {
    if seed.is_multiple_of(2) {
        // Timers expire together at the next tick, so that work arrives in bursts as on a busy host.
        set_timerslack(TICK.as_nanos() as _).context("failed to set the timer slack")?;
    }
    if seed % 4 >= 2 {
        // With `SCHED_BATCH`, a woken thread does not preempt the running thread, which continues as it would on a
        // multi-core host.
        let priority = libc::sched_param { sched_priority: 0 };
        // SAFETY: the kernel only reads the priority.
        let changed = unsafe { libc::sched_setscheduler(0, libc::SCHED_BATCH, &priority) };
        Errno::result(changed).context("failed to switch to SCHED_BATCH")?;
    }
    Ok(())
}
