//! Every seeded bug of the reference store under the plans that have to show it, and every plan without a bug.
//!
//! [`table`] says which plan is for which bug, [`cells`] makes trials of that, [`sweep`] runs them, [`tally`] counts
//! their results, and [`page`] writes the table of the manual.

pub mod cells;
pub mod page;
mod result;
pub mod sweep;
pub mod table;
pub mod tally;
mod time_to_detection;
