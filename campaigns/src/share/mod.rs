//! Sharding for campaigns, gates and replays. Shards do not communicate directly. Instead, they upload their results to
//! a share, which is a directory or an S3 bucket.
//!
//! [`job`] determines the shard of this process, from its options or from the job scheduler's variables ([`engine`]).
//! Each process is a [`session`], which [`uploads`] writes to a [`store`] while the trials run. [`results`] reads the
//! sessions back, and [`jobs`] groups them by job and shard. [`planned`] resumes and validates jobs with a fixed set of
//! trials. Each command defines the content of its sessions, and how they are merged.
//!
//! A share holds these objects. Run IDs have a random suffix to keep them unique.
//!
//! - `jobs/JOB/SESSION/session.json`: `job`, `shard`, `campaign`, `machine`, `began`, `seen`, `is_done`; updated after
//!   every trial and once a minute
//! - `jobs/JOB/SESSION/trials-0001.json.zst`: `format`, up to 250 `trials`, and the IDs of the uploaded runs (`stored`)
//! - `data/ID.tar.zst`: a run's histories, `nodes`, `logs`, `evidence` and `certificates`
//! - `runs/ID.tar.zst`: the run's remaining files
//! - `gates/JOB/SHARD-SESSION.json`: a gate's definition (`outline`), the trials of both builds (`log`), and the
//!   `record` of the previous release
//! - `gates/JOB/runs/`, `gates/JOB/data/`: the archives of the gate's runs, except the `data` archives of valid runs
//! - `records/JOB/`: the same for `gate --record`, with the build (`outline`) and its new `trials`
//! - `replays/JOB/SHARD-SESSION.json`: a replay's plan and trial count (`outline`), and results by run ID (`done`)
//!
//! If the campaign file lists a `[[plan]]` with `every = 20`, that plan runs once per 20 trials, counted across all
//! hosts. Host load can cause some findings, such as outages. Such a finding affects the verdict only if it also occurs
//! in a trial that runs alone. Both trials must run on hosts with the same CPU model, core count and memory.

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
