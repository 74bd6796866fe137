//! The invariants that keyquake checks, and the anomalies that violate them.
//!
//! Stored verdicts hold invariants and anomalies as strings, because a verdict may come from another version or name an
//! anomaly that `elle-rs` defines. Such a string can be compared directly with an [`Invariant`] or an [`Anomaly`].

mod anomaly;
mod invariant;
mod names;
mod object_model;

pub use anomaly::Anomaly;
pub use invariant::{Invariant, label, label_leading, meaning, name};
pub use object_model::ObjectModel;
