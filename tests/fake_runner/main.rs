//! Tests of `campaign`, `gate`, `replay`, `shrink`, `bisect` and `merge` with recorded runs and a simulated clock.
//!
//! The tests re-execute this binary, which then acts as `keyquake` with the fake runner and clock from [`fake`].

mod blind_spots;
mod campaign;
mod end_to_end;
mod fake;
mod fake_cli;
mod fixes;
mod gate;
mod new_findings;
mod previous_release;
mod record;
mod regressions;
mod repeat;
mod retention;
mod samples;
mod shards;

use std::process::ExitCode;

use libtest_mimic::{Arguments, Trial};

use self::fake_cli::FakeCli;

/// Lists test functions that take a fresh [`FakeCli`]. A function that is missing here causes a dead code warning.
macro_rules! tests {
    ($($module:ident::$name:ident,)*) => {
        vec![$(Trial::test(concat!(stringify!($module), "::", stringify!($name)), || {
            $module::$name(&FakeCli::new());
            Ok(())
        })),*]
    };
}

fn main() -> ExitCode {
    if let Some(config) = fake::Config::from_env() {
        return fake::main(config);
    }
    let tests = tests![
        campaign::a_killed_campaign_leaves_no_trials_that_count,
        campaign::a_release_without_a_binary_is_no_gap,
        campaign::the_example_runs_without_a_file_and_counts_only_evidence,
        campaign::an_interrupted_campaign_is_not_valid,
        previous_release::the_waiver_of_a_script_covers_one_gate,
        retention::a_campaign_stays_within_keep_and_forgets_nothing,
        retention::the_summary_says_what_exceeds_keep,
        retention::a_finding_uses_another_run_once_its_shortest_is_deleted,
        campaign::trials_start_until_the_deadline,
        campaign::a_violation_that_was_not_repeated_is_a_gap,
        campaign::an_inconclusive_trial_is_repeated_alone,
        campaign::a_plan_that_the_file_now_excludes_is_not_repeated,
        campaign::a_failing_runner_ends_the_campaign_early,
        campaign::a_brief_runner_failure_does_not_end_the_campaign,
        end_to_end::a_build_is_compared_with_the_last_release,
        end_to_end::a_finding_is_replayed_shrunk_and_bisected,
        end_to_end::a_shard_uploads_its_results_and_another_host_merges_them,
        fixes::a_proof_needs_the_bug_on_the_old_build_and_none_on_the_new,
        fixes::a_fix_is_proven_on_a_later_night_and_its_return_is_not_accepted,
        fixes::a_killed_campaign_leaves_its_search_and_its_notification_to_the_next,
        fixes::replays_run_concurrently_and_skip_trials_that_check_nothing,
        gate::shards_of_a_gate_have_one_verdict,
        gate::an_accepted_bug_passes_and_hides_no_other_bug,
        gate::an_acceptance_expires,
        gate::problems_become_annotations,
        gate::each_seeded_bug_fails_the_gate,
        gate::plans_beyond_the_time_limit_are_missing,
        gate::a_plan_that_is_listed_twice_runs_once,
        gate::an_inconclusive_plan_is_repeated_once,
        gate::a_plan_that_cannot_run_fails_the_gate,
        new_findings::a_new_finding_is_reported_once_and_can_end_the_campaign,
        new_findings::a_failing_notification_command_is_a_warning,
        previous_release::a_regression_blocks_even_if_it_is_accepted,
        previous_release::a_pre_existing_finding_blocks_only_on_request,
        previous_release::an_undecided_comparison_can_be_continued,
        previous_release::a_previous_release_that_cannot_run_decides_nothing,
        previous_release::shards_compare_their_own_plans,
        previous_release::an_incomplete_random_trial_is_replaced,
        previous_release::a_continued_gate_keeps_the_findings_of_a_replacement,
        previous_release::all_findings_can_be_accepted_twice,
        previous_release::a_worse_candidate_never_passes_wherever_the_gate_stops,
        previous_release::an_interrupted_gate_saves_no_baseline_and_continues,
        previous_release::identical_builds_are_still_compared,
        previous_release::a_failed_gate_stays_failed_until_it_is_waived,
        previous_release::a_shard_does_not_resume_a_script,
        previous_release::only_the_runs_of_findings_keep_their_data,
        previous_release::only_plans_with_a_race_are_repeated_by_default,
        previous_release::a_gate_without_a_file_names_the_builds_and_the_regression,
        previous_release::random_trials_after_the_suite_are_optional,
        blind_spots::without_a_record_the_candidate_starts_with_the_strongest_form,
        blind_spots::a_check_that_both_builds_always_violate_is_a_blind_spot,
        blind_spots::without_a_previous_release_only_accepted_findings_weaken,
        blind_spots::harm_under_another_form_is_not_forgotten,
        blind_spots::a_plan_that_misses_its_situation_does_not_count,
        previous_release::a_baseline_of_other_hardware_is_replaced_by_the_previous_release,
        record::the_record_decides_the_form_and_no_candidate_changes_it,
        record::a_short_record_gives_the_form_to_start_with,
        record::recorded_harm_passes_without_the_previous_release_and_other_harm_blocks,
        record::a_record_carries_over_but_excuses_no_fixed_bug,
        record::the_next_record_reports_what_is_new,
        record::a_record_can_be_interrupted_continued_and_sharded,
        record::a_script_or_a_short_time_records_nothing,
        regressions::a_third_bug_is_listed_first_as_a_regression,
        regressions::an_unchanged_build_has_no_regressions,
        regressions::a_missed_bug_is_found_in_the_previous_build,
        regressions::the_previous_binary_survives_an_overwrite_and_an_interruption,
        regressions::replays_are_limited_to_a_third_of_the_time_and_are_merged,
        regressions::a_group_is_accepted_only_on_request,
        repeat::shrink_keeps_the_fault_that_the_bug_needs,
        repeat::shrink_continues_after_plans_that_cannot_start,
        repeat::shrink_stops_at_its_time_limit,
        repeat::replay_counts_the_trials_that_reproduce_the_finding,
        repeat::replay_gives_up_after_three_runner_failures,
        samples::the_manual_shows_current_output,
        shards::shards_of_a_replay_have_one_rate,
        shards::missing_results_keep_a_job_from_being_valid,
        shards::a_gate_that_lost_its_share_must_run_again,
        shards::a_campaign_that_lost_its_share_must_run_again,
        shards::a_stopped_replay_must_run_again,
        shards::sessions_keep_the_released_layout,
    ];
    libtest_mimic::run(&Arguments::from_args(), tests).exit_code()
}
