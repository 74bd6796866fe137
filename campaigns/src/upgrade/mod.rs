//! Reads what earlier versions stored in a results directory, a share or a known-findings file.

pub mod acceptance;
pub mod gate_shards;
pub mod ledger;
pub mod summaries;
