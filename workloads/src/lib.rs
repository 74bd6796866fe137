//! Seeded operation generators, the client loop, and the history recorder.
//!
//! A [`Setup`] specifies which workloads run against which store. [`run`] drives them at an open-loop rate, and
//! [`final_reads`] reads back every key afterwards. The [`Recorder`] puts all events of the run, including faults,
//! into a total order and writes them to disk. Stores plug in through [`Connect`] and [`Client`].

mod backoff;
mod client;
mod client_error;
mod commands;
mod deadline;
mod drain;
mod final_reads;
pub mod generator;
mod lifetimes;
mod listeners;
mod load;
mod logical_client;
mod object;
mod operation;
mod options;
mod quitters;
mod readers;
mod recorder;
mod rereads;
mod revision_log;
mod runner;
mod script;
mod sizes;
mod stop;
mod target;
mod validated;
pub mod varied;
mod workload;

pub use backoff::{Backoff, BackoffCounts};
pub use client::{CORRUPT_VALUE, Capabilities, Client, Completion, Connect, LeaderHint, Protocol};
pub use client_error::{ClientError, ClientErrorKind};
pub use commands::ScriptRunner;
pub use final_reads::{FinalSummary, final_reads};
pub use generator::{
    APPEND, BANK, COLLECTION, COMMANDS, COUNTER, DELETION, EXPIRY, INSERTS, LISTING, LONG_FORK,
    QUEUE, QueueKind, REGISTER, STREAM, TRANSACTION, WATCH, WORKLOADS,
};
pub use load::Load;
pub use object::{
    Collection, CollectionKind, Delivery, OPENING_BALANCE, ObjectAction, PutIf, RegisterStep,
};
pub use operation::Operation;
pub use options::OptionsError;
pub use recorder::{
    HISTORIES, Invocation, KindLive, Latency, Live, OpName, RecordError, Recorder, Summary,
    Unserved, WorkloadLive, object_history,
};
pub use rereads::reread;
pub use revision_log::RevisionLog;
pub use runner::{RunError, RunSummary, Setup, WorkloadSummary, run};
pub use script::{Pass, Script, ScriptLine, ScriptSession};
pub use sizes::{EMPTY_VALUE, LENGTH_MAX, largest_values, pad_value};
pub use target::Target;
pub use validated::Validated;
pub use workload::{Generator, Workload, WorkloadOptions};
