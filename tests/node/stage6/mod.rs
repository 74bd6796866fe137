//! Tests the stages of the encryption rollout on real processes, independently of keyquake's checkers. Rules that a
//! plan can express are tested by the plans in `docs/plans/rollout`.

mod always;
mod downgrades;
mod guards;
mod poison;
mod rotate_on_startup;
mod snapshots;
mod stages;
