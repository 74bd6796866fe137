//! The kinds of trial, one per file.
//!
//! A kind's `name` is the `kind` in a trial's JSON. Every third trial of a campaign is of the kind that aims at the
//! least reached situation. Any other is of the kind that is furthest behind its `share` of a round.

mod any_faults;
mod catch_up;
mod crash_points;
mod crashes;
mod cutover_crashes;
mod deposed_leaders;
mod early_stages;
mod empty;
mod failover;
mod group_faults;
mod group_steps;
mod guards;
mod key_life;
mod key_restarts;
mod lag;
mod lifecycle;
mod links;
mod migration;
mod missed_changes;
mod rotation_crashes;
mod run;
mod saturation;
mod standalone_kills;
mod standalone_power_losses;
mod steps;
mod sustained;
mod tasks;
#[cfg(test)]
mod tests;
mod torn_writes;
mod watchers;

pub use self::any_faults::ANY_FAULTS;
pub use self::catch_up::CATCH_UP;
pub use self::crash_points::CRASH_POINTS;
pub use self::crashes::CRASHES;
pub use self::cutover_crashes::CUTOVER_CRASHES;
pub use self::deposed_leaders::DEPOSED_LEADERS;
pub use self::early_stages::EARLY_STAGES;
pub use self::empty::EMPTY;
pub use self::failover::FAILOVER;
pub use self::group_faults::GROUP_FAULTS;
pub use self::group_steps::GROUP_STEPS;
pub use self::guards::GUARDS;
pub use self::key_life::KEY_LIFE;
pub use self::key_restarts::KEY_RESTARTS;
pub use self::lag::LAG;
pub use self::lifecycle::LIFECYCLE;
pub use self::links::LINKS;
pub use self::migration::MIGRATION;
pub use self::missed_changes::MISSED_CHANGES;
pub use self::rotation_crashes::ROTATION_CRASHES;
pub use self::run::RUN;
pub use self::saturation::SATURATION;
pub use self::standalone_kills::STANDALONE_KILLS;
pub use self::standalone_power_losses::STANDALONE_POWER_LOSSES;
pub use self::steps::STEPS;
pub use self::sustained::{SUSTAINED, sustained_time};
pub use self::tasks::TASKS;
pub use self::torn_writes::TORN_WRITES;
pub use self::watchers::WATCHERS;
use super::kind::TrialKind;

/// The kinds that campaigns and gates choose from, for every store.
pub static KINDS: &[&TrialKind] = &[
    &STEPS,
    &GUARDS,
    &CATCH_UP,
    &MIGRATION,
    &EARLY_STAGES,
    &LIFECYCLE,
    &GROUP_STEPS,
    &TASKS,
    &CRASHES,
    &STANDALONE_KILLS,
    &STANDALONE_POWER_LOSSES,
    &FAILOVER,
    &LAG,
    &ANY_FAULTS,
    &GROUP_FAULTS,
    &SUSTAINED,
    &LINKS,
    &CRASH_POINTS,
    &EMPTY,
    &SATURATION,
    &ROTATION_CRASHES,
    &CUTOVER_CRASHES,
    &KEY_RESTARTS,
    &DEPOSED_LEADERS,
    &MISSED_CHANGES,
    &TORN_WRITES,
    &WATCHERS,
    &KEY_LIFE,
];
