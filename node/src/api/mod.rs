//! The services for clients and operators (RawKV, RaftAdmin, EncryptionAdmin and health), and the executor that RawKV
//! and RESP share.

mod encryption;
mod executor;
mod forward;
mod health;
mod idle;
mod lease;
mod raft_admin;
mod raw_kv;
mod responses;
mod seeded;

pub use encryption::{Admission, EncryptionService, LifecycleService};
pub use executor::{BUDGET, ExecuteError, ExecuteResult, Executor};
pub use forward::ForwardService;
pub use health::{serve_http, watch_leadership};
pub use raft_admin::AdminService;
pub use raw_kv::RawKvService;
