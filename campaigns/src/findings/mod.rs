//! Findings across many trials.
//!
//! [`store`] holds the record of every trial in a results directory. [`tracked`] groups their occurrences into findings,
//! [`find`] looks a finding up by ID, and [`known`] lists the findings that a team has accepted. [`masking`] identifies
//! the plan feature to omit when an accepted finding masks other bugs.

mod common;
pub mod evidence;
pub mod find;
pub mod known;
pub mod masking;
pub mod store;
pub mod tracked;
pub mod waiver;
