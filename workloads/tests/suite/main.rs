//! Integration tests of the client loop and the recorder, using real files.

mod backoff;
mod commands;
mod deadline;
mod expiry;
mod memory;
mod recorder;
mod run;
mod timed;
