//! A switch that impairs its links: it carries IPv4 packets between network namespaces, each way
//! between two of them by rules of its own.
//!
//! Each network has a TUN device, which hands the kernel's packets to this process. A thread reads
//! them all, and writes each to the device of its receiver: at once, later, twice or never. No
//! module of the kernel is needed beside `tun`, and no firewall.
//!
//! Devices live as long as their descriptors, so that nothing outlives the process.

mod connections;
mod device;
mod divert;
mod forwarding;
mod impairment;
mod link;
mod packet;
mod reset;
mod switch;

pub use device::{check_devices, open_device};
pub use divert::Diversion;
pub use impairment::{Affected, Impairment};
pub use link::LinkCounts;
pub use switch::PacketSwitch;
