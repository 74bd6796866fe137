//! Encryption at rest, as specified in `docs/encryption.md`. This module defines the contents of the log, the disk
//! and the sidecar, which process may encrypt with which key, and when a node must refuse to start.
//!
//! The replicated [`State`] and the writer registry are stored as rows of the state machine. The [`Sidecar`] is their
//! projection onto one node and is written before them.

mod applier;
mod envelope;
mod epoch;
mod guards;
mod kek;
mod node;
mod payload;
mod registry;
mod seeded;
mod sidecar;
mod state;
mod validate;

pub use applier::{ApplyError, apply};
pub use envelope::EnvelopeError;
pub use guards::{GuardError, GuardInputs, check as check_guards};
pub use kek::KekError;
pub use node::{AdoptError, Encryption};
pub use payload::{KeyEntry, KeyEntryError, Purpose, ROWS_MAX, WriterRow};
pub use registry::{Slot, Writer, node_id};
pub use sidecar::{Sidecar, SidecarError};
pub use state::{KEY as STATE_KEY, State};
pub use validate::{Acceptance, KeyRejection, validate};
