//! Helpers for generating test histories.

pub mod events;
pub mod rounds;
pub mod transactions;
pub mod witness;
