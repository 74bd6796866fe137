//! Reads what earlier versions stored in a results directory or a known-findings file.

pub mod acceptance;
pub mod ledger;
pub mod summaries;
