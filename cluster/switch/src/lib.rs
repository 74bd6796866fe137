//! A user-space switch that forwards IPv4 packets between network namespaces and can impair each direction of each
//! link separately.
//!
//! Each namespace has a TUN device that hands its packets to this process. One thread reads all devices and delivers
//! each packet to its receiver immediately, late, twice or never. This needs no firewall and no kernel module other
//! than `tun`.
//!
//! The devices disappear when their descriptors are closed, so nothing outlives the process.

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
