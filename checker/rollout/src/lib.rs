//! Predicts the allowed outcomes of each operator step from the rollout rules in `docs/encryption.md`, which cover
//! stages, mixed versions and startup guards.
//!
//! The model is pure. It uses no store, cluster or clock, and shares no code with the reference store. The operator
//! calls [`Model::expect`] before a step and passes the outcome to [`Model::observe`]. After a lost response, the
//! model keeps every possible cluster state, called a *world*, and drops the worlds that later observations rule out.
//!
//! The effect on members depends on the step's outcome (see [`Expectation::consequences`]). An outcome that no world
//! allows is a finding (see [`Expectation::disagreements`]). The nodes involved are then *tainted*: they may accept
//! what they should reject, so that one finding does not cascade into many, but they still must not fail.
//!
//! `docs/encryption.md` also lists the deviations that the rules tolerate.

#![allow(missing_docs)]

mod apply;
mod call;
mod calls;
mod candidates;
mod careless;
mod case;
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
pub use release::{Release, UNNAMED_RELEASE, UnknownRelease, split_build};
pub use setup::{FlagChange, KekFile, Setup, SidecarPath, Switch};
pub use step::{MemberChange, Send, Step, Tamper};
