//! Tests operator steps on real processes: each step must take effect, and a step that has no effect must be reported.
//! Also tests triggers that wait for steps.

#[expect(dead_code, reason = "shared with scenarios that need more of it")]
#[path = "../../../tests/scenarios/actors.rs"]
mod actors;
mod in_flight;
mod maintenance;
mod members;
mod online_rotation;
mod operator;
mod overlaps;
#[expect(dead_code, reason = "shared with scenarios that need more of it")]
#[path = "../../../../cluster/tests/stage/mod.rs"]
mod stage;
mod starts;
mod steps;
mod until;
mod watched;

use std::process::ExitCode;

use self::stage::{Needs, Scenario};

const ANYWHERE: &[Scenario] = &[
    ("roll_takes_effect", steps::roll_takes_effect),
    ("roll_starts_a_dead_node", steps::roll_of_the_dead),
    (
        "detects_roll_to_release_that_fails_to_start",
        steps::roll_to_broken,
    ),
    ("detects_roll_to_wrong_release", steps::roll_to_liar),
    ("roll_outlasts_disk_copy", steps::roll_during_disk_copy),
    ("detects_roll_undone_externally", steps::roll_undone),
    (
        "detects_disk_change_by_refused_start",
        starts::refused_with_changes,
    ),
    ("detects_halt_at_different_entry", starts::halts_elsewhere),
    (
        "restores_files_after_refused_start",
        starts::undone_after_a_refusal,
    ),
    (
        "does_not_restore_files_after_node_served",
        starts::never_undone_after_serving,
    ),
    (
        "detects_cluster_halt_after_lost_response",
        steps::call_halts_every_node,
    ),
    ("an_accepted_call_takes_effect", steps::call_accepted),
    ("detects_rejected_call", steps::call_refused),
    ("detects_call_that_no_node_applies", steps::call_not_applied),
    ("each_node_gets_the_next_key", maintenance::key_rotated),
    (
        "a_node_that_does_not_start_with_the_next_key_is_a_finding",
        maintenance::key_not_taken,
    ),
    (
        "roll_of_a_store_file_is_verified",
        maintenance::release_not_taken,
    ),
    (
        "detects_online_rotation_without_effect",
        online_rotation::acknowledged_without_effect,
    ),
    (
        "a_kill_prevents_an_online_rotation",
        online_rotation::interrupted_before_the_change,
    ),
    (
        "an_interrupted_online_rotation_takes_effect",
        online_rotation::interrupted_after_the_change,
    ),
    ("task_runs_on_each_node", maintenance::task_done),
    ("detects_failed_task", maintenance::task_failed),
    ("a_kill_interrupts_a_task", maintenance::task_interrupted),
    (
        "a_kill_follows_a_finished_task",
        maintenance::fault_follows_finished_task,
    ),
    ("rejects_unsupported_steps", maintenance::others_refused),
    ("a_member_is_replaced", members::replaced),
    (
        "joining_node_that_does_not_serve_is_a_finding",
        members::not_serving,
    ),
    ("detects_impossible_membership_change", members::refused),
    ("a_kill_hits_a_call_in_flight", in_flight::hit),
    ("detects_kill_that_misses_its_call", in_flight::missed),
    ("detects_kill_for_unsent_call", in_flight::never_sent),
    ("several_faults_hit_one_call", overlaps::several_hit),
    ("a_call_is_made_during_a_call", overlaps::call_during_call),
    ("step_runs_during_faults", overlaps::concurrent_entries),
    ("detects_conflicting_faults", overlaps::conflicting_faults),
    (
        "follower_is_isolated_until_snapshot",
        until::snapshot_is_taken,
    ),
    (
        "snapshot_must_follow_concurrent_steps",
        until::steps_precede_snapshot,
    ),
    ("detects_missing_snapshot", until::snapshot_missed),
    (
        "operations_trigger_fires",
        watched::operations_trigger_fires,
    ),
    (
        "detects_missed_operations_trigger",
        watched::operations_missed,
    ),
    ("log_trigger_fires", watched::log_trigger_fires),
    ("detects_missed_log_trigger", watched::line_missed),
    ("answer_trigger_fires", watched::response_trigger_fires),
    (
        "detects_missed_answer_trigger",
        watched::response_trigger_missed,
    ),
    ("between_trigger_fires", watched::between_trigger_fires),
    ("detects_missed_between_trigger", watched::between_missed),
];

fn main() -> ExitCode {
    stage::main(
        &[(Needs::Nothing, ANYWHERE)],
        &[("part_node", actors::part_node)],
    )
}
