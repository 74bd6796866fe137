//! The stores under test, with one module each for launch, readiness, clients and error classification.
//!
//! The rest of keyquake uses a [`System`], which defines how a store is started, when it is ready, which node is the
//! leader and how clients connect. Code that several stores share, such as addresses, the Redis client and error
//! classification, has its own modules.

mod addresses;
mod aws;
mod binaries;
mod build_feature;
mod channel;
mod described;
mod dir;
pub mod duration_text;
pub mod elastickv;
mod encoding;
mod environment;
mod errors;
pub mod etcd;
mod executable;
mod facts;
mod http;
mod key_inspector;
mod leader_watch;
mod name;
pub mod nats;
mod older_variable;
mod own_binary;
mod raft_log;
mod resp;
mod slots;
pub mod spelling;
mod system;
pub mod toml_text;
pub mod trust;
pub mod user_path;
mod vault;

use std::sync::Arc;

use described::DescribedSystem;

pub use binaries::Programs;
pub use build_feature::BuildFeature;
pub use described::{STORE_FILES, Store, in_directory};
pub use elastickv::encryption::{KeyFiles, colliding_id};
pub use facts::StoreFacts;
pub use key_inspector::KeyInspector;
pub use keyquake_formats::canary::Canary;
pub use keyquake_formats::text_file;
pub use leader_watch::LeaderWatch;
pub use name::SystemName;
pub use older_variable::OlderVariable;
pub use own_binary::own_binary;
pub use raft_log::RaftLog;
pub use slots::{GROUPS_MAX, SLOTS, Sharding, slot_prefix};
pub use system::{System, SystemError, SystemOptions};

/// Returns the store with this name, started from these binaries. The reference store needs none, because it is built
/// into the keyquake binary.
pub fn system_of(name: SystemName, binaries: Programs) -> Arc<dyn System> {
    match name {
        SystemName::Reference | SystemName::Elastickv => elastickv::system(name, binaries),
        SystemName::Described(store) => Arc::new(DescribedSystem::new(store, binaries)),
    }
}

/// Returns the store with this name. It has no binaries, so it can be connected to but not started.
pub fn system(name: SystemName) -> Arc<dyn System> {
    system_of(name, Programs::NONE)
}

/// Returns the variables in keyquake's environment that nodes do not inherit, because they would reconfigure this store.
pub fn ignored_variables(name: SystemName) -> Vec<String> {
    environment::settings(match name {
        SystemName::Reference | SystemName::Elastickv => SystemName::Elastickv.as_str(),
        SystemName::Described(store) => &store.file().start.program,
    })
}

/// Returns what the store with this name supports and promises.
pub fn facts(name: SystemName) -> StoreFacts {
    system(name).facts().clone()
}
