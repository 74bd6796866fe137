//! The outcomes that an operator's step on a cluster may have, worked out from the rules of the rollout in
//! `docs/encryption.md`: stages, mixed versions, startup guards.
//!
//! Pure: no store, no cluster, no clock, and nothing shared with the reference store. The operator's steps
//! ask [`Model::expect`] before a step and tell [`Model::observe`] its outcome. After a lost answer the model
//! keeps every world that is possible, and drops those that a later observation rules out.
//!
//! What happens to members depends on the step's outcome: [`Expectation::consequences`]. An outcome that no
//! world allows is a finding ([`Expectation::disagreements`]). The nodes that it came from are not judged any
//! more, so that one finding does not become many.
//!
//! A table in `docs/encryption.md` lists the rules that leave a store free, or that no store keeps.

#![allow(missing_docs)]

mod apply;
mod call;
mod calls;
mod careless;
mod case;
mod draw;
mod expectation;
mod guards;
mod members;
mod model;
mod nodes;
mod observe;
mod outcome;
mod release;
mod setup;
mod starts;
mod step;
mod tamper;
mod view;
mod world;

pub use call::{Call, UnknownCall};
pub use careless::{EpochChoice, Mistake, RelativeEpoch};
pub use expectation::{Consequences, Disagreement, Expectation};
pub use model::Model;
pub use outcome::{Observation, Outcome, UnknownOutcome};
pub use release::{Release, UnknownRelease};
pub use setup::{FlagChange, KekFile, Setup, SidecarPath, Switch};
pub use step::{MemberChange, Send, Step, Tamper};
