//! Changes the clocks of a single process without affecting the host's clocks.
//!
//! Processes read clocks through the vDSO, a set of functions that the kernel maps into each of them. This crate
//! patches those functions to jump to code that makes the system call and adds an offset. That works for static and
//! dynamic binaries and needs no restart. Go binaries can also read clocks through their own system call wrapper, so
//! it is patched too. Other code that makes the system call directly is not affected. Use [`readings`] to see how
//! often the patched functions were called.

mod change;
#[cfg(target_arch = "x86_64")]
mod functions;
#[cfg(target_arch = "x86_64")]
mod go;
#[cfg(target_arch = "x86_64")]
mod process;
#[cfg(not(target_arch = "x86_64"))]
#[path = "other_processors.rs"]
mod process;
#[cfg(target_arch = "x86_64")]
mod stopped;
#[cfg(target_arch = "x86_64")]
mod vdso;

use std::io;

use nix::errno::Errno;

pub use change::{ClockChange, ClockReading, ClockReadings};
pub use process::{change, check_possible, readings, restore};

#[derive(Debug, thiserror::Error)]
pub enum ClockError {
    #[error("changing the clocks of a process requires x86-64, but this CPU is {0}")]
    UnsupportedArch(&'static str),
    #[error("ptrace is not permitted: {0}; in a container, pass --cap-add SYS_PTRACE")]
    NoTracing(Errno),
    #[error("failed to stop process {0} to change its clocks: {1}")]
    NotHeld(i32, Errno),
    #[error(
        "cannot trace process {0} (another debugger is attached, or tracing is not permitted): {1}"
    )]
    NotTraced(i32, Errno),
    #[error("{}", no_functions(.0))]
    NoFunctions(i32),
    #[error(
        "failed to patch the clock functions of process {0}: a thread was executing one of them every time the \
         process was stopped"
    )]
    Busy(i32),
    #[error("failed to map memory for the clock patch in process {0}: {1}")]
    NoMemory(i32, Errno),
    #[error("failed to change the clocks of process {0}: {1}")]
    Io(i32, io::Error),
}

fn no_functions(process: &i32) -> String {
    format!("process {process} has no vDSO, or its vDSO clock functions cannot be patched")
}
