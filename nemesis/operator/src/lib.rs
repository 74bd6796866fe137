//! The steps of an operator in a run, and the outcomes that they must have.
//!
//! A store that can be operated implements [`Operator`]. The steps of a plan (`roll`, `admin`,
//! `member`, `transfer`, `split`, `save`) are faults like those of the nemesis, in files of their own in
//! `steps/`; [`CATALOGUE`] lists all that a plan can name. [`Rollout`] asks the model of the rollout for the outcomes that
//! each step and each start of a node may have, and [`Supervision`] compares them with the outcome that was seen.
//! [`draw`](draw()) draws whole schedules by walking the model.
//!
//! A store that a file describes implements [`Maintenance`], and has the steps `rotate-key`, `task` and `member`.

#![allow(missing_docs)]

mod draw;
mod expected;
mod groups;
mod maintenance;
mod membership;
mod operator;
#[cfg(test)]
mod plan_tests;
mod request;
mod rollout;
mod scenario;
mod steps;
mod supervision;

pub use draw::{InitialCluster, draw};
pub use expected::expected_outcomes;
pub use groups::{LeaderKeeper, Leaders, Placement};
pub use keyquake_nemesis::{InFlight, Progress};
pub use keyquake_rollout::{
    Call, EpochChoice, FlagChange, KekFile, MemberChange, Mistake, Outcome, Release, Send, Setup,
    SidecarPath, Switch, Tamper,
};
pub use maintenance::{
    Maintained, Maintenance, MemberRequests, ROTATE_KEY, TASK, check_step, last_words,
    last_words_in, log_until,
};
pub use operator::{
    Answer, DiskState, ExitReason, GroupView, KeyPaths, KeyState, Operator, RaftGroups, Releases,
};
pub use request::{CallRequest, Member, Roll, Save, planned};
pub use rollout::{Expect, LostNode, Rollout};
pub use scenario::{SCENARIOS, Scenario};
pub use steps::{
    ADMIN, CATALOGUE, MEMBER, ROLL, SAVE, SPLIT, Supervision, TRANSFER, transferred_group,
};
