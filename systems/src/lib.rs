//! One module per store: launch, readiness, clients, error classes.
//!
//! The rest of the suite sees a [`System`]: how the store is started, when it is ready, which node
//! leads, and how clients reach it. What several stores can use (addresses, a client of Redis'
//! protocol, the meaning of errors) stands beside them.

mod addresses;
mod aws;
mod channel;
mod described;
pub mod duration_text;
pub mod elastickv;
mod encoding;
mod errors;
pub mod etcd;
mod folder;
mod http;
mod leader_watch;
mod name;
pub mod nats;
mod programs;
mod resp;
mod slots;
mod system;

use std::sync::Arc;

use described::DescribedSystem;

pub use described::{Store, in_folder};
pub use elastickv::encryption::{KeyFiles, colliding_id};
pub use keyquake_formats::canary::Canary;
pub use keyquake_formats::text_file;
pub use leader_watch::LeaderWatch;
pub use name::SystemName;
pub use programs::Programs;
pub use slots::{GROUPS_MAX, SLOTS, Sharding, slot_prefix};
pub use system::{System, SystemError, SystemOptions};

/// The store of this name, started from these programs. The reference store needs none: it is part of
/// the suite's own executable.
pub fn system_of(name: SystemName, programs: Programs) -> Arc<dyn System> {
    match name {
        SystemName::Reference => elastickv::reference(programs),
        SystemName::Elastickv => elastickv::elastickv(programs),
        SystemName::Described(store) => Arc::new(DescribedSystem::new(store, programs)),
    }
}

/// The store of this name; without programs it can be reached, but not started.
pub fn system(name: SystemName) -> Arc<dyn System> {
    system_of(name, Programs::NONE)
}
