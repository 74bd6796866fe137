//! Black-box tests of the reference store, with real processes and network clients.

mod cluster;
mod commands;
mod encryption;
mod faults;
mod health;
mod kit;
mod membership;
mod seeded_bugs;
mod stage6;
mod start;
mod strict;
mod tracer;
mod types;
