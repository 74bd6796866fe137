//! Stops all threads of a process with ptrace.
//!
//! The kernel requires all ptrace calls to come from the same thread. If that thread exits for any reason, the traced
//! process resumes.

use std::mem::zeroed;
use std::ptr::null_mut;
use std::time::{Duration, Instant};
use std::{fs, thread};

use libc::user_regs_struct as Registers;
use nix::errno::Errno;
use nix::sys::ptrace::{self, Options};
use nix::unistd::Pid;
use procfs::FromRead;
use procfs::process::Stat;

use crate::ClockError;

/// How long the threads of a process may take to stop.
const STOPS_WITHIN: Duration = Duration::from_secs(1);
const POLL_INTERVAL: Duration = Duration::from_micros(50);
/// The wait status of a thread that was stopped by its tracer rather than by a signal.
const EVENT_STOP: i32 = libc::PTRACE_EVENT_STOP;
/// The wait status of a thread that is entering or leaving a system call.
const SYSCALL_STOP: i32 = libc::SIGTRAP | 0x80;

pub struct StoppedProcess {
    id: i32,
    threads: Vec<Thread>,
}

struct Thread {
    id: i32,
    /// The signal that the thread was about to receive. It is delivered when the thread resumes.
    signal: i32,
}

impl StoppedProcess {
    pub fn stop(id: i32) -> Result<StoppedProcess, ClockError> {
        let mut process = StoppedProcess {
            id,
            threads: Vec::new(),
        };
        let deadline = Instant::now() + STOPS_WITHIN;
        // Repeat, because a thread may spawn another thread before it stops.
        while process.stop_more(deadline)? {}
        if process.threads.is_empty() {
            Err(ClockError::NotHeld(id, Errno::ESRCH))
        } else {
            Ok(process)
        }
    }

    /// Stops the threads that are still running. Returns `false` if there were none.
    fn stop_more(&mut self, deadline: Instant) -> Result<bool, ClockError> {
        let not_held = |_| ClockError::NotHeld(self.id, Errno::ESRCH);
        let entries = fs::read_dir(format!("/proc/{}/task", self.id)).map_err(not_held)?;
        let ids: Vec<i32> = entries
            .filter_map(|entry| entry.ok()?.file_name().to_str()?.parse().ok())
            .collect();
        let stopped = self.threads.len();
        for id in ids {
            if self.threads.iter().any(|thread| thread.id == id) || has_exited(self.id, id) {
                continue;
            }
            let thread = Pid::from_raw(id);
            match ptrace::seize(thread, Options::PTRACE_O_TRACESYSGOOD) {
                Ok(()) => {}
                Err(Errno::ESRCH) => continue,
                Err(errno) => return Err(ClockError::NotTraced(self.id, errno)),
            }
            // Record the thread right away so that `drop` detaches from it even after an error.
            self.threads.push(Thread { id, signal: 0 });
            let _ = ptrace::interrupt(thread);
        }
        let are_more = self.threads.len() > stopped;
        for index in (stopped..self.threads.len()).rev() {
            match wait_for_stop(self.id, self.threads[index].id, deadline) {
                Ok(Some(status)) => self.threads[index].signal = pending_signal(status),
                Ok(None) => drop(self.threads.remove(index)),
                Err(errno) => return Err(ClockError::NotHeld(self.id, errno)),
            }
        }
        Ok(are_more)
    }

    /// Returns the registers of each thread.
    pub fn registers(&self) -> Result<Vec<Registers>, ClockError> {
        let registers = |thread: &Thread| ptrace::getregs(Pid::from_raw(thread.id));
        let all = self.threads.iter().map(registers).collect::<Result<_, _>>();
        all.map_err(|errno| ClockError::NotHeld(self.id, errno))
    }

    /// Makes one of the threads execute a system call, using the `syscall` instruction at address `instruction`.
    pub fn call(
        &mut self,
        instruction: u64,
        number: i64,
        arguments: [u64; 6],
    ) -> Result<u64, ClockError> {
        let deadline = Instant::now() + STOPS_WITHIN;
        let process = self.id;
        let failed = |errno| ClockError::NotHeld(process, errno);
        let registers = self.registers()?;
        // Prefer a thread that is blocked in a system call, because it is safe to interrupt there.
        let may_call = |index: &usize| self.threads[*index].signal == 0;
        let waits = |index: &usize| may_call(index) && registers[*index].orig_rax as i64 >= 0;
        let indices = 0..self.threads.len();
        let index = indices
            .clone()
            .find(waits)
            .or(indices.clone().find(may_call))
            .ok_or(ClockError::Busy(process))?;
        let thread = Pid::from_raw(self.threads[index].id);
        let [rdi, rsi, rdx, r10, r8, r9] = arguments;
        let call = Registers {
            rip: instruction,
            rax: number as u64,
            // Keep the kernel from restarting the interrupted system call.
            orig_rax: u64::MAX,
            rdi,
            rsi,
            rdx,
            r10,
            r8,
            r9,
            ..registers[index]
        };
        let mask = signal_mask(thread, libc::PTRACE_GETSIGMASK, 0).map_err(failed)?;
        signal_mask(thread, libc::PTRACE_SETSIGMASK, u64::MAX).map_err(failed)?;
        let called = (|| {
            ptrace::setregs(thread, call)?;
            // The thread stops twice, on entry to the system call and on exit.
            for _ in 0..2 {
                ptrace::syscall(thread, None)?;
                match wait_for_stop(process, thread.as_raw(), deadline)? {
                    Some(SYSCALL_STOP) => {}
                    _ => return Err(Errno::EINTR),
                }
            }
            ptrace::getregs(thread)
        })();
        let restored = ptrace::setregs(thread, registers[index]);
        signal_mask(thread, libc::PTRACE_SETSIGMASK, mask).map_err(failed)?;
        restored.map_err(failed)?;
        // The thread was originally stopped at the point where the kernel restarts interrupted system calls. Return
        // it to that state before it resumes.
        ptrace::interrupt(thread).map_err(failed)?;
        ptrace::cont(thread, None).map_err(failed)?;
        let status = wait_for_stop(process, thread.as_raw(), deadline).map_err(failed)?;
        self.threads[index].signal = status.map_or(0, pending_signal);
        let result = called.map_err(failed)?.rax as i64;
        match result {
            -4095..0 => Err(ClockError::NoMemory(
                process,
                Errno::from_raw(-result as i32),
            )),
            _ => Ok(result as u64),
        }
    }
}

impl Drop for StoppedProcess {
    fn drop(&mut self) {
        for thread in &self.threads {
            let signal = thread.signal as usize as *mut libc::c_void;
            // SAFETY: the request dereferences no pointers. A thread that has exited does not need to be detached.
            unsafe {
                libc::ptrace(
                    libc::PTRACE_DETACH,
                    thread.id,
                    null_mut::<libc::c_void>(),
                    signal,
                )
            };
        }
    }
}

/// Returns the signal whose delivery stopped the thread, or 0 if the tracer stopped it.
fn pending_signal(status: i32) -> i32 {
    if status >> 8 == EVENT_STOP {
        0
    } else {
        status & 0x7F
    }
}

/// Gets or sets the signal mask of a thread, depending on `request`.
fn signal_mask(thread: Pid, request: libc::c_uint, mut mask: u64) -> Result<u64, Errno> {
    let size = size_of::<u64>() as *mut libc::c_void;
    // SAFETY: the kernel reads or writes a mask of that size.
    let done = unsafe { libc::ptrace(request as _, thread.as_raw(), size, &raw mut mask) };
    Errno::result(done).map(|_| mask)
}

/// Waits until a traced thread stops and returns its status, or `None` if it has exited.
fn wait_for_stop(process: i32, thread: i32, deadline: Instant) -> Result<Option<i32>, Errno> {
    // Omit `WEXITED` so that the real parent can still reap the process.
    let flags = libc::WSTOPPED | libc::__WALL | libc::WNOHANG;
    loop {
        // SAFETY: all zeros is a valid value, and the kernel writes one value of this type.
        let (waited, seen) = unsafe {
            let mut seen: libc::siginfo_t = zeroed();
            let waited = libc::waitid(libc::P_PID, thread as libc::id_t, &raw mut seen, flags);
            (waited, seen)
        };
        match Errno::result(waited) {
            // SAFETY: the kernel either filled in the fields for a child or left them zeroed.
            Ok(_) if unsafe { seen.si_pid() } == thread => {
                // SAFETY: as above.
                return Ok(Some(unsafe { seen.si_status() }));
            }
            Ok(_) | Err(Errno::EINTR) if has_exited(process, thread) => return Ok(None),
            Ok(_) | Err(Errno::EINTR) => {}
            Err(Errno::ECHILD) => return Ok(None),
            Err(errno) => return Err(errno),
        }
        if Instant::now() > deadline {
            return Err(Errno::ETIMEDOUT);
        }
        thread::sleep(POLL_INTERVAL);
    }
}

fn has_exited(process: i32, thread: i32) -> bool {
    let stat = Stat::from_file(format!("/proc/{process}/task/{thread}/stat"));
    stat.map_or(true, |stat| matches!(stat.state, 'Z' | 'X'))
}
