//! Findings across many trials.
//!
//! Each trial's record is reduced to a row of [`totals`], in which an occurrence is a reference to its [`class`]. The
//! ledger ([`catch_up`]) caches the totals, [`store`] adds to it, and [`retention`] limits the disk space of the runs.
//!
//! [`aggregate`] derives the [`tracked`] findings from the totals, [`find`] looks one up by ID, and [`known`] lists those
//! that a team has accepted. [`masking`] identifies the plan feature to omit when an accepted finding masks other bugs.
//! [`listed`] prepares findings for display, with their [`groups`] and their [`origin`]. An [`investigation`] has a
//! finding's reproducers, and says whether it is fixed.

mod acceptance;
pub mod aggregate;
pub mod blocking;
pub mod catch_up;
pub mod class;
mod common;
pub mod damage;
pub mod evidence;
pub mod exposure;
pub(crate) mod fields;
pub mod find;
pub mod groups;
pub mod investigation;
pub mod kinds;
pub mod known;
pub mod listed;
pub mod masking;
pub mod origin;
pub mod retention;
pub mod store;
pub mod totals;
pub mod tracked;
pub mod usage;
pub mod waiver;
