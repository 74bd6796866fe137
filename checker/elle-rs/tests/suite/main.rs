//! The integration tests, in one binary so that shared code is compiled and linked only once.

mod common;
mod coordination;
mod corpus;
mod history_file;
mod levels;
mod linear;
mod stream;
mod transactions;
mod workloads;
