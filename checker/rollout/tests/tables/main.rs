//! One test for each row of the tables of rollout rules in `docs/encryption.md`.

mod always;
mod careless;
mod guards;
mod kit;
mod members;
mod mixed;
mod stages;
