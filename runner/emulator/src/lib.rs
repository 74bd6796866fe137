//! A deterministic VM that reproduces its runs byte for byte.
//!
//! QEMU emulates one CPU with a clock that counts instructions. The only external input is the content of the
//! [`mailbox`] when the VM resumes, so two runs with the same input are identical.
//!
//! 1. [`Image`] packs this executable, the store's binaries and their libraries into a file system.
//! 2. [`Snapshot::open`] boots the image once, with this executable as the init process ([`guest::first_process`]).
//!    When init is ready, it pauses the VM and the snapshot is taken.
//! 3. [`Snapshot::run`] resumes a copy of the snapshot with an [`Order`], which holds a job and the seed for the
//!    kernel's RNG. The job returns its results through the mailbox.
//!
//! This crate knows nothing about stores or plans. The job is opaque data that the executable interprets.

pub mod guest;
mod image;
mod kernel;
mod mailbox;
mod qemu;
mod snapshot;

pub use image::Image;
pub use mailbox::{Halt, Order};
pub use snapshot::{Ended, Screen, Snapshot};

/// The path of this executable in the VM.
pub const BINARY: &str = "/bin/keyquake";
/// The first argument that this executable receives when it runs in the VM.
pub const SUBCOMMAND: &str = "emulated";
