//! Changes and restores the clocks of a process.

use std::collections::BTreeSet;
use std::fs::File;
use std::mem::zeroed;
use std::os::unix::fs::FileExt;
use std::panic::resume_unwind;
use std::time::{Duration, Instant};
use std::{io, thread};

use nix::errno::Errno;
use nix::sys::prctl::set_pdeathsig;
use nix::sys::signal::{Signal, kill};
use nix::sys::wait::waitpid;
use nix::time::{ClockId, clock_gettime};
use nix::unistd::{ForkResult, fork, getpid, getppid, pause};

use crate::functions::{
    self, CLOCKS, Difference, FUNCTIONS, HEAD_SIZE, JUMP, MARK, MONOTONIC, PAGE, Values, WALL,
};
use crate::stopped::StoppedProcess;
use crate::vdso::{self, Vdso};
use crate::{ClockChange, ClockError, ClockReading, ClockReadings, go};

/// How long to keep trying to stop a process at a point where it is not inside a clock function.
const HELD_WITHIN: Duration = Duration::from_secs(3);
/// How long to wait for a possible return address into the clock functions to disappear from a thread's stack. No
/// signal handler runs this long, so an address that remains is stale or unrelated data, and is ignored.
const STALE_AFTER: Duration = Duration::from_millis(500);
const STOP_AGAIN: Duration = Duration::from_millis(1);
/// The number of bytes of each thread's stack to search for return addresses into the clock functions. A signal that
/// interrupts such a function leaves one there.
const STACK: usize = 64 << 10;
const SYSCALL: [u8; 2] = [0x0F, 0x05];
/// How much to slow down a monotonic clock that is ahead, as a fraction of elapsed time. The slowdown lasts until the
/// clock matches the host's again.
const RETURN_RATE: f64 = 0.5;

/// Checks that clocks can be changed on this host by trying it on a forked child.
pub fn check_possible() -> Result<(), ClockError> {
    let failed = |errno: nix::Error| ClockError::Io(0, errno.into());
    let own = getpid();
    // SAFETY: the child only makes system calls.
    let child = match unsafe { fork() }.map_err(failed)? {
        ForkResult::Parent { child } => child,
        ForkResult::Child => {
            let _ = set_pdeathsig(Signal::SIGKILL);
            // The parent may have died before `set_pdeathsig` took effect.
            while getppid() == own {
                pause();
            }
            // SAFETY: `_exit` terminates the child without running the parent's exit handlers.
            unsafe { libc::_exit(0) }
        }
    };
    let process = child.as_raw() as u32;
    let changed = change(process, &ClockChange::default(), Duration::ZERO);
    let restored = changed.and_then(|()| restore(process));
    let _ = kill(child, Signal::SIGKILL);
    let _ = waitpid(child, None);
    match restored {
        Err(ClockError::NotTraced(_, errno)) => Err(ClockError::NoTracing(errno)),
        restored => restored.map(drop),
    }
}

/// Changes the clocks of a process. The wall clock behaves as if the change had started `age` ago. The monotonic
/// clock continues from its current value in the process.
pub fn change(process: u32, change: &ClockChange, age: Duration) -> Result<(), ClockError> {
    let change = *change;
    as_tracer(move || {
        let mut held = HeldProcess::hold(process as i32)?;
        let mut values = match &held.changed {
            Some((_, values)) => *values,
            None => held.install()?,
        };
        let ahead = values.monotonic_ahead();
        values.set_start(age);
        values.wall = Difference {
            offset: change.offset.saturating_add(change.jump),
            rate: rate(change.drift),
            every: match nanoseconds(change.every) {
                0 => i64::MAX,
                every => every,
            },
            jump: change.jump,
            swing: change.swing,
            ..Difference::NONE
        };
        values.monotonic = Difference {
            offset: ahead,
            rate: rate(change.monotonic_drift),
            ..Difference::NONE
        };
        held.write_values(&values)
    })
}

/// Returns statistics on a process's clock reads since its clocks were changed, or `None` if its clocks are unchanged.
pub fn readings(process: u32) -> Result<Option<ClockReadings>, ClockError> {
    let process = process as i32;
    let memory = vdso::memory(process).map_err(|error| ClockError::Io(process, error))?;
    let vdso = match Vdso::of(process, &memory) {
        // A process also has no vDSO while the kernel is still loading its binary, so don't treat this as an error.
        Err(ClockError::NoFunctions(_)) => return Ok(None),
        vdso => vdso?,
    };
    let reading = |of: &Difference| ClockReading {
        times: of.times as u64,
        ahead: of.last,
    };
    Ok(changed(&memory, &vdso).map(|(_, values)| ClockReadings {
        wall: reading(&values.wall),
        monotonic: reading(&values.monotonic),
    }))
}

/// Restores the clocks of a process.
///
/// A monotonic clock that is ahead cannot jump back, so it is slowed down until the host's clock catches up. In that
/// case, this returns the remaining time and must be called again afterwards.
pub fn restore(process: u32) -> Result<Duration, ClockError> {
    as_tracer(move || {
        let held = HeldProcess::hold(process as i32)?;
        let Some((_, mut values)) = held.changed else {
            return Ok(Duration::ZERO);
        };
        let ahead = values.monotonic_ahead();
        if ahead <= 0 {
            held.write_heads(&values.heads)?;
            return Ok(Duration::ZERO);
        }
        values.set_start(Duration::ZERO);
        values.wall = Difference::NONE;
        values.monotonic = Difference {
            offset: ahead,
            rate: rate(-RETURN_RATE),
            least: 0,
            ..Difference::NONE
        };
        held.write_values(&values)?;
        Ok(Duration::from_nanos(ahead as u64).div_f64(RETURN_RATE))
    })
}

/// Runs `work` on a new thread. The kernel ties a traced process to the tracing thread and resumes the process when
/// that thread exits.
fn as_tracer<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    let worked = thread::spawn(work).join();
    worked.unwrap_or_else(|panic| resume_unwind(panic))
}

fn nanoseconds(time: Duration) -> i64 {
    i64::try_from(time.as_nanos()).unwrap_or(i64::MAX)
}

fn rate(drift: f64) -> i64 {
    (drift * 2_f64.powi(32)) as i64
}

/// Returns the address of the code page and the current parameters if the process is patched.
fn changed(memory: &File, vdso: &Vdso) -> Option<(u64, Values)> {
    let mut head = [0; JUMP];
    memory.read_exact_at(&mut head, vdso.functions[0]).ok()?;
    let (_, offsets) = functions::code();
    let page = u64::from(functions::target_of(&head)?).checked_sub(offsets[0] as u64)?;
    // SAFETY: all zeros is a valid value.
    let mut values: Values = unsafe { zeroed() };
    let read = memory.read_exact_at(values.as_bytes_mut(), page + PAGE as u64);
    (read.is_ok() && values.mark == MARK).then_some((page, values))
}

/// Possible return addresses on the threads' stacks, each as a pair of the stack slot's address and its value.
type ReturnAddresses = BTreeSet<(u64, u64)>;

/// A stopped process in which no thread is inside a clock function.
struct HeldProcess {
    id: i32,
    memory: File,
    vdso: Vdso,
    /// The addresses of the functions that are or will be patched, or 0 for a function that the binary does not have.
    functions: [u64; FUNCTIONS],
    changed: Option<(u64, Values)>,
    stopped: StoppedProcess,
}

impl HeldProcess {
    fn hold(id: i32) -> Result<HeldProcess, ClockError> {
        let started = Instant::now();
        let mut go = None;
        // The possible return addresses that were on the stacks every time the process was stopped.
        let mut always: Option<ReturnAddresses> = None;
        loop {
            let stopped = StoppedProcess::stop(id)?;
            let memory = vdso::memory(id).map_err(|error| ClockError::Io(id, error))?;
            let vdso = Vdso::of(id, &memory)?;
            let changed = changed(&memory, &vdso);
            let functions = match &changed {
                Some((_, values)) => values.functions,
                None => {
                    go = go
                        .filter(|address| go::is_system_call(&memory, *address))
                        .or_else(|| go::system_call(id, &memory));
                    let [gettime, gettimeofday, time] = vdso.functions;
                    [gettime, gettimeofday, time, go.unwrap_or_default()]
                }
            };
            let held = HeldProcess {
                id,
                memory,
                vdso,
                functions,
                changed,
                stopped,
            };
            if let Some(mut addresses) = held.interrupted_readings()? {
                let always = always.get_or_insert_with(|| addresses.clone());
                always.retain(|address| addresses.contains(address));
                if started.elapsed() > STALE_AFTER {
                    addresses.retain(|address| !always.contains(address));
                }
                if addresses.is_empty() {
                    return Ok(held);
                }
            }
            if started.elapsed() > HELD_WITHIN {
                return Err(ClockError::Busy(id));
            }
            drop(held);
            thread::sleep(STOP_AGAIN);
        }
    }

    /// Returns the stack slots that point into code that is about to be patched. A thread may return to that code from
    /// a signal handler. Returns `None` if a thread is currently executing that code or the vDSO.
    fn interrupted_readings(&self) -> Result<Option<ReturnAddresses>, ClockError> {
        let page = self.changed.as_ref().map_or(0, |(page, _)| *page);
        let is_torn = |address: u64| {
            let is_in_head =
                |start: &u64| *start != 0 && (start + 1..start + JUMP as u64).contains(&address);
            let is_in_page = page != 0 && (page..page + PAGE as u64).contains(&address);
            is_in_page || self.functions.iter().any(is_in_head)
        };
        let mut stack = vec![0; STACK];
        let mut addresses = ReturnAddresses::new();
        for registers in self.stopped.registers()? {
            if self.vdso.range.contains(&registers.rip) || is_torn(registers.rip) {
                return Ok(None);
            }
            let start = registers.rsp.next_multiple_of(8);
            let length = self.memory.read_at(&mut stack, start).unwrap_or(0);
            let (words, _) = stack[..length].as_chunks();
            let words = words.iter().map(|word| u64::from_ne_bytes(*word));
            let stack_slots = (start..).step_by(8).zip(words);
            addresses.extend(stack_slots.filter(|(_, word)| is_torn(*word)));
        }
        Ok(Some(addresses))
    }

    /// Installs the replacement functions in the process. Until their parameters are set, they return the host's time.
    fn install(&mut self) -> Result<Values, ClockError> {
        let mut values = Values {
            mark: MARK,
            begun: [0; CLOCKS],
            wall: Difference::NONE,
            monotonic: Difference::NONE,
            functions: self.functions,
            heads: Default::default(),
        };
        for (head, start) in values.heads.iter_mut().zip(self.functions) {
            if start != 0 {
                self.io(self.memory.read_exact_at(&mut head[..JUMP], start))?;
            }
        }
        let (code, offsets) = functions::code();
        let page = self.map_pages().and_then(|page| {
            self.io(self.memory.write_all_at(code, u64::from(page)))?;
            Ok(page)
        });
        let mut heads = values.heads;
        if let Ok(page) = page {
            self.changed = Some((u64::from(page), values));
            self.write_values(&values)?;
            for (head, offset) in heads.iter_mut().zip(offsets) {
                head[..JUMP].copy_from_slice(&functions::jump_to(page + offset as u32));
            }
        }
        self.write_heads(&heads)?;
        page.map(|_| values)
    }

    /// Makes the process map a code page, followed by a writable parameter page. The pages are never unmapped because
    /// a thread may still be executing in them when the clocks are restored.
    fn map_pages(&mut self) -> Result<u32, ClockError> {
        let instruction = self.vdso.functions[0];
        self.io(self.memory.write_all_at(&SYSCALL, instruction))?;
        let page = PAGE as u64;
        let read_write = (libc::PROT_READ | libc::PROT_WRITE) as u64;
        let run = (libc::PROT_READ | libc::PROT_EXEC) as u64;
        let own = (libc::MAP_PRIVATE | libc::MAP_ANONYMOUS | libc::MAP_32BIT) as u64;
        let map = [0, 2 * page, run, own, u64::MAX, 0];
        let start = self.stopped.call(instruction, libc::SYS_mmap, map)?;
        let protect = [start + page, page, read_write, 0, 0, 0];
        self.stopped
            .call(instruction, libc::SYS_mprotect, protect)?;
        u32::try_from(start).map_err(|_| ClockError::NoMemory(self.id, Errno::ENOMEM))
    }

    fn write_values(&self, values: &Values) -> Result<(), ClockError> {
        let page = self.changed.as_ref().map_or(0, |(page, _)| *page);
        self.io(self
            .memory
            .write_all_at(values.as_bytes(), page + PAGE as u64))
    }

    /// Overwrites the first bytes of every patched function.
    fn write_heads(&self, heads: &[[u8; HEAD_SIZE]; FUNCTIONS]) -> Result<(), ClockError> {
        let mut heads = heads
            .iter()
            .zip(self.functions)
            .filter(|(_, start)| *start != 0);
        heads.try_for_each(|(head, start)| self.io(self.memory.write_all_at(&head[..JUMP], start)))
    }

    fn io<T>(&self, done: io::Result<T>) -> Result<T, ClockError> {
        done.map_err(|error| ClockError::Io(self.id, error))
    }
}

impl Values {
    /// Sets the start of the change to `age` ago for the wall clocks, and to now for the monotonic clocks.
    fn set_start(&mut self, age: Duration) {
        for clock in WALL {
            self.begun[clock] = read(clock) - nanoseconds(age);
        }
        for clock in MONOTONIC {
            self.begun[clock] = read(clock);
        }
    }

    /// Returns how many nanoseconds the process's monotonic clocks are ahead of the host's. The process must be
    /// stopped.
    fn monotonic_ahead(&self) -> i64 {
        let ahead = |clock: usize| self.monotonic.after(read(clock) - self.begun[clock]);
        MONOTONIC.map(ahead).into_iter().max().unwrap_or_default()
    }
}

/// Reads a host clock in nanoseconds.
fn read(clock: usize) -> i64 {
    // The alarm clocks may be unavailable, but they show the same time as their base clocks.
    let clock = match clock as i32 {
        libc::CLOCK_REALTIME_ALARM => libc::CLOCK_REALTIME,
        libc::CLOCK_BOOTTIME_ALARM => libc::CLOCK_BOOTTIME,
        clock => clock,
    };
    let time = clock_gettime(ClockId::from_raw(clock)).map(Duration::from);
    time.map_or(0, nanoseconds)
}
