//! Varies by the seed how threads take turns. On one idle processor each operation is over before the next one begins,
//! and a thread that is woken runs at once. Races need other orders.

use anyhow::Context;
use nix::errno::Errno;
use nix::sys::prctl::set_timerslack;

use super::TICK;

/// Changes the scheduling of this thread, and of all threads and processes that it starts. Four seeds in a row have every
/// combination; seed 1 has the kernel's defaults.
pub fn vary(seed: u64) -> anyhow::Result<()> {
    if seed.is_multiple_of(2) {
        // Timers expire together at the next tick, so that work comes in bursts, as on a busy machine.
        set_timerslack(TICK.as_nanos() as _).context("failed to let timers expire late")?;
    }
    if seed % 4 >= 2 {
        // A thread that is woken waits until the running one blocks, as if both had a processor.
        let priority = libc::sched_param { sched_priority: 0 };
        // SAFETY: the kernel only reads the priority.
        let changed = unsafe { libc::sched_setscheduler(0, libc::SCHED_BATCH, &priority) };
        Errno::result(changed).context("failed to keep woken threads from preempting others")?;
    }
    Ok(())
}
