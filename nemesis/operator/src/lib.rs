//! Operator steps and their expected outcomes.
//!
//! A store that supports operator steps implements [`Operator`]. The steps of a plan (`roll`, `admin`, `member`,
//! `transfer`, `split`, `save`) use the same interface as the nemesis's faults, and each has a file in `steps/`.
//! [`CATALOGUE`] lists everything that a plan can name. [`Rollout`] queries the rollout model for the allowed
//! outcomes of each step and each node start, and [`Supervision`] compares them with the observed outcome.
//! [`generate`](generate()) generates schedules by walking the model.
//!
//! A store defined by a store file implements [`Maintenance`] instead, and supports the steps `roll`, `rotate-key`,
//! `task`, `crash-points` and `member`.

#![allow(missing_docs)]

mod expected;
mod generate;
mod groups;
mod maintenance;
mod membership;
mod operator;
#[cfg(test)]
mod plan_tests;
mod request;
mod rollout;
mod scenario;
mod stages;
mod steps;
mod supervision;

pub use expected::expected_outcomes;
pub use generate::{InitialCluster, ScheduleFilter, generate, generate_lifecycle};
pub use groups::{LeaderKeeper, Leaders, Placement};
pub use keyquake_nemesis::{InFlight, Progress};
pub use keyquake_rollout::{
    Call, EpochChoice, FlagChange, KekFile, MemberChange, Mistake, Outcome, Release, Send, Setup,
    SidecarPath, Switch, Tamper, UNNAMED_RELEASE, split_build,
};
pub use maintenance::{
    CRASH_POINTS, FirstStart, KeyRequests, KeyRotation, KeyStep, Maintained, Maintenance,
    MemberRequests, ROTATE_KEY, SupportedSteps, TASK, check_step, exit_line, find_exit_line,
    is_go_segfault, log_until,
};
pub use operator::{
    Answer, DiskState, ExitReason, GroupView, KeyPaths, KeyState, Operator, RaftGroups, Releases,
};
pub use request::{CallRequest, Member, Roll, Save, planned};
pub use rollout::{Expect, LostNode, Rollout, UnexplainedExit};
pub use scenario::{SCENARIOS, Scenario, StoreRotation};
pub use stages::last_release_without;
pub use steps::{
    ADMIN, CATALOGUE, DESTROY_KEK, MEMBER, ROLL, ROTATE_KEK, Rotations, SAVE, SPLIT, Supervision,
    TRANSFER, transferred_group,
};
