//! Steps on real processes: each takes effect, and a step without effect is noticed. And triggers that wait for steps.

#[expect(dead_code, reason = "shared with scenarios that need more of it")]
#[path = "../../../tests/scenarios/actors.rs"]
mod actors;
mod in_flight;
mod maintenance;
mod members;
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
        "roll_to_what_does_not_start_is_noticed",
        steps::roll_to_broken,
    ),
    (
        "roll_to_what_is_something_else_is_noticed",
        steps::roll_to_liar,
    ),
    ("roll_undone_meanwhile_is_noticed", steps::roll_undone),
    (
        "a_refused_start_that_changes_its_disk_is_noticed",
        starts::refused_with_changes,
    ),
    (
        "a_halt_at_another_entry_is_noticed",
        starts::halts_elsewhere,
    ),
    (
        "what_a_refused_start_was_given_is_put_back",
        starts::undone_after_a_refusal,
    ),
    (
        "no_older_files_are_put_back_after_a_start_that_served",
        starts::never_undone_after_serving,
    ),
    (
        "a_lost_answer_of_a_call_that_halts_every_node_is_noticed",
        steps::call_halts_every_node,
    ),
    ("an_accepted_call_takes_effect", steps::call_accepted),
    ("a_refused_call_is_noticed", steps::call_refused),
    (
        "a_call_that_no_node_applies_is_noticed",
        steps::call_not_applied,
    ),
    ("each_node_gets_the_next_key", maintenance::key_turned),
    (
        "a_node_that_does_not_start_with_the_next_key_is_a_finding",
        maintenance::key_not_taken,
    ),
    ("a_task_is_carried_out", maintenance::task_done),
    ("a_task_that_fails_is_noticed", maintenance::task_failed),
    (
        "steps_of_other_stores_are_refused",
        maintenance::others_refused,
    ),
    ("a_member_is_replaced", members::replaced),
    (
        "a_newcomer_that_does_not_serve_is_a_finding",
        members::not_serving,
    ),
    (
        "a_change_of_members_that_is_not_possible_is_noticed",
        members::refused,
    ),
    ("a_kill_hits_a_call_in_flight", in_flight::hit),
    (
        "a_kill_after_the_answer_of_its_call_is_noticed",
        in_flight::missed,
    ),
    (
        "a_kill_for_a_call_that_was_never_sent_is_noticed",
        in_flight::never_sent,
    ),
    ("several_faults_hit_one_call", overlaps::several_hit),
    ("a_call_is_made_during_a_call", overlaps::call_during_call),
    ("a_step_is_done_while_faults_are_held", overlaps::beside),
    (
        "a_fault_that_excludes_another_is_noticed",
        overlaps::in_the_way,
    ),
    (
        "a_follower_is_kept_away_until_a_snapshot",
        until::snapshot_comes,
    ),
    (
        "a_snapshot_counts_after_the_steps_meanwhile",
        until::steps_come_before_it,
    ),
    (
        "a_snapshot_that_does_not_come_is_noticed",
        until::snapshot_missed,
    ),
    ("the_nth_operation_comes", watched::operations_come),
    (
        "the_nth_operation_missed_is_noticed",
        watched::operations_missed,
    ),
    ("a_line_of_a_log_comes", watched::line_comes),
    ("a_line_missed_is_noticed", watched::line_missed),
    ("another_answer_comes", watched::answer_comes),
    ("another_answer_missed_is_noticed", watched::answer_missed),
    (
        "the_moment_between_two_members_comes",
        watched::between_comes,
    ),
    (
        "the_moment_between_two_members_missed_is_noticed",
        watched::between_missed,
    ),
];

fn main() -> ExitCode {
    stage::main(
        &[(Needs::Nothing, ANYWHERE)],
        &[("part_node", actors::part_node)],
    )
}
