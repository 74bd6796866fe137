//! Changes the clocks that one process reads, and leaves those of the machine alone.
//!
//! Programs read clocks through functions that the kernel maps into each process, the vDSO. Here the
//! functions of one process get a jump at their start, to code that asks the kernel and adds a
//! difference. So static and dynamic programs are reached alike, without a restart. Go programs may also
//! ask the kernel by one function of their own, which is changed too. Other programs that ask the kernel
//! themselves are not reached: [`readings`] shows how often the changed functions were called.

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
    #[error("clocks of a process can be changed on x86-64 only, and this processor is {0}")]
    Processor(&'static str),
    #[error(
        "no process can be traced here, as a debugger does: {0}; a container needs --cap-add SYS_PTRACE for that"
    )]
    NoTracing(Errno),
    #[error("process {0} can't be held still for its clocks: {1}")]
    NotHeld(i32, Errno),
    #[error("process {0} has another debugger or may not be traced: {1}")]
    NotTraced(i32, Errno),
    #[error("{}", no_functions(.0))]
    NoFunctions(i32),
    #[error("process {0} could not be changed: its threads read clocks all the time")]
    Busy(i32),
    #[error("process {0} has no memory for changed clocks: {1}")]
    NoMemory(i32, Errno),
    #[error("failed to change the clocks of process {0}: {1}")]
    Io(i32, io::Error),
}

fn no_functions(process: &i32) -> String {
    format!("process {process} has no functions for clocks from the kernel (vDSO), or strange ones")
}
