//! Sharding for campaigns, gates and replays. Shards do not communicate directly. Instead, they upload their results to
//! a share, which is a directory or an S3 bucket.
//!
//! [`job`] determines the shard of this process, from its options or from the job scheduler's variables ([`engine`]).
//! Each process is a [`session`], which [`uploads`] writes to a [`store`] while the trials run. [`results`] reads the
//! sessions back, and [`jobs`] groups them by job and shard. [`planned`] resumes and validates jobs with a fixed set of
//! trials. Each command defines the content of its sessions, and how they are merged.

pub mod archive;
mod credentials;
mod engine;
pub mod fetch;
mod https;
pub mod job;
pub mod jobs;
pub mod kind;
pub mod planned;
pub mod quota;
pub mod results;
mod run_queue;
pub mod session;
pub mod store;
pub mod uploads;
