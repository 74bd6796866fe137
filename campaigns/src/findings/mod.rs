//! Findings across many trials.
//!
//! [`store`] holds the record of every trial in a results directory. [`tracked`] groups their occurrences into findings,
//! [`find`] looks a finding up by ID, and [`known`] lists the findings that a team has accepted. [`masking`] identifies
//! the plan feature to omit when an accepted finding masks other bugs. [`listed`] prepares findings for display, with
//! their [`groups`] and their [`origin`].

mod common;
pub mod damage;
pub mod evidence;
pub(crate) mod fields;
pub mod find;
pub mod groups;
pub mod known;
pub mod listed;
pub mod masking;
pub mod origin;
pub mod store;
pub mod tracked;
pub mod waiver;
