//! Runs every seeded bug of the reference store under the plans that must detect it, and every plan without a bug.
//!
//! [`table`] maps bugs to plans, [`cells`] turns that mapping into trials, [`sweep`] runs them, [`tally`] counts
//! their results, and [`page`] renders the table for the manual.

pub mod cells;
pub mod page;
mod result;
pub mod sweep;
pub mod table;
pub mod tally;
mod time_to_detection;
