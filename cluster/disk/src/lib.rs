//! A FUSE file system that simulates power loss. It passes every operation through to a backing directory and tracks
//! what is durable. A power loss reverts everything else.
//!
//! File data is durable once the file is synced, and a directory entry is durable once the directory is synced. Real
//! file systems preserve more than this, but an application that relies on those extra guarantees can lose data on
//! another file system.

mod changes;
mod chooser;
mod compare;
mod disk;
mod file_system;
mod files;
mod journal;
mod lock;
mod loss;
mod mount;
mod node;
mod open;
mod page;
mod power;
mod server;
mod sizes;
mod torn;
mod unsynced;
mod watch;

pub use disk::{Disk, Mounted};
pub use file_system::FileSystem;
pub use loss::{Loss, Lost};
pub use mount::{DEVICE, force_unmount, mount_device};
pub use watch::{Action, DiskResponse, Faultless, Place, Watcher};
