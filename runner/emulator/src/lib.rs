//! An emulated machine that repeats its runs byte for byte.
//!
//! QEMU emulates one processor with a clock that counts instructions, and nothing comes in from outside but what lies in the
//! [`mailbox`] before the machine goes on. So two runs with the same order are the same run.
//!
//! 1. [`Image`] packs this program, the store's programs and their libraries into a file system.
//! 2. [`Snapshot::open`] boots it once. Its first process is this program again, as [`guest::first_process`]. When that
//!    is ready it pauses the machine, and the snapshot is taken.
//! 3. [`Snapshot::run`] lets a copy of the snapshot go on with an [`Order`]: a job, and the seed of its kernel's random
//!    numbers. The job's results come back by the mailbox.
//!
//! The crate knows neither stores nor plans: the job is whatever this program makes of it.

pub mod guest;
mod image;
mod kernel;
mod mailbox;
mod qemu;
mod snapshot;

pub use image::{Image, libraries_of};
pub use mailbox::{Halt, Order};
pub use snapshot::{Ended, Screen, Snapshot};

/// Where this program lies in the emulated machine.
pub const PROGRAM: &str = "/bin/keyquake";
/// The first argument of this program's processes in the emulated machine.
pub const WORD: &str = "emulated";
