//! Findings across many trials.
//!
//! [`store`] holds the record of every trial in a results directory. [`tracked`] groups their occurrences into findings,
//! [`find`] looks a finding up by ID, and [`known`] lists the findings that a team has accepted. [`behind`] identifies
//! the plan feature to omit when an accepted finding masks other bugs.

pub mod behind;
mod common;
pub mod evidence;
pub mod find;
pub mod known;
pub mod store;
pub mod tracked;
