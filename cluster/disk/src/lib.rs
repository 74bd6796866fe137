//! A disk that forgets: a file system that passes every operation on to a folder, and records what
//! is durable. A loss of power takes the rest back.
//!
//! File data is durable once the file was synced, and an entry of a folder once the folder was.
//! Real file systems keep more; a program that relies on that loses data on another one.

mod changes;
mod chooser;
mod compare;
mod disk;
mod file_system;
mod files;
mod journal;
mod lock;
mod loss;
mod node;
mod open;
mod page;
mod power;
mod server;
mod sizes;
mod unsynced;
mod watch;

pub use disk::{Disk, Mounted};
pub use file_system::FileSystem;
pub use loss::{Loss, Lost};
pub use watch::{Action, DiskAnswer, Faultless, Place, Watcher};
