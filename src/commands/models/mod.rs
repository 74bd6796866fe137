//! Models that have their own checker, outside `elle_rs::linear` and `elle_rs::transactions`.

pub mod coordination;
pub mod workloads;
