//! The cluster against real processes, namespaces and disks.

mod answers;
#[path = "../stage/calls.rs"]
mod calls;
mod capable;
mod disks;
mod errors;
mod groups;
mod healing;
mod links;
mod nodes;
#[expect(dead_code, reason = "shared with scenarios that need more of it")]
#[path = "../stage/mod.rs"]
mod stage;
mod switched;

use std::process::ExitCode;

use self::stage::{Needs, Scenario};

const ANYWHERE: &[Scenario] = &[
    (
        "all_links_are_open_at_first_and_a_cut_is_seen_exactly",
        links::cut_is_seen_exactly,
    ),
    (
        "a_cut_silences_an_established_connection_one_way",
        links::cut_silences_tcp,
    ),
    (
        "the_hub_reaches_every_node_whatever_is_cut",
        links::hub_stays_connected,
    ),
    (
        "a_node_lives_in_a_namespace_that_survives_it",
        nodes::namespace_survives,
    ),
    ("start_kill_stop_restart", nodes::lifecycle),
    ("an_end_by_itself_is_noticed_and_logged", nodes::own_end),
    ("a_node_is_held_still", nodes::frozen),
    ("a_pause_stops_every_thread", nodes::pause),
    (
        "a_node_that_starts_programs_can_be_paused",
        nodes::paused_while_it_starts_programs,
    ),
    ("a_node_s_children_end_with_it", nodes::children),
    ("loopback_says_what_can_not_be_cut", errors::loopback),
    ("without_permission_there_is_a_reason", errors::denied),
    ("threads_are_refused", errors::threads),
    ("what_can_not_be_started_is_named", errors::not_startable),
    (
        "a_directory_that_can_not_be_used_is_named",
        errors::no_directory,
    ),
    ("misuse_is_named", errors::misuse),
    ("a_killed_suite_leaves_nothing", healing::killed_suite),
    (
        "an_orphan_is_healed_and_other_processes_are_left_alone",
        healing::orphan,
    ),
    (
        "an_ignored_sigchld_is_not_inherited",
        nodes::ignored_sigchld,
    ),
    ("broken_journals_are_reported", healing::broken_journals),
    ("less_processor_time_is_less_work", groups::processor),
    ("a_node_out_of_memory_is_said_to_be", groups::memory),
    ("without_a_group_nothing_is_limited", groups::no_groups),
    ("a_killed_suite_s_groups_are_healed", groups::killed_suite),
    ("a_full_disk_is_one_node_s", disks::full),
    ("a_node_keeps_its_data_on_its_disk", disks::node),
    ("data_outlives_its_disk", disks::copied_back),
    ("a_disk_that_can_not_be_had_leaves_nothing", disks::refused),
    (
        "folders_of_others_are_left_alone",
        groups::folders_of_others,
    ),
];

const WITH_TUN: &[Scenario] = &[
    (
        "a_switch_carries_what_is_not_held_back",
        switched::held_in_order,
    ),
    (
        "a_switch_resets_connections_that_it_refuses",
        switched::refused,
    ),
    ("a_switch_makes_cuts_too", switched::cut),
    ("answers_to_one_method_are_withheld", answers::one_method),
    ("a_proxy_passes_other_protocols_on", answers::other_protocol),
];

const WITH_CAPABILITY: &[Scenario] = &[
    (
        "nodes_with_a_capability_die_with_the_suite",
        capable::killed_suite,
    ),
    ("a_node_that_outlives_its_guard_is_healed", capable::orphan),
];

const AS_ROOT: &[Scenario] = &[("a_killed_suite_s_disks_are_healed", disks::killed_suite)];

const WITH_FUSE: &[Scenario] = &[
    ("what_was_not_synced_goes_with_the_power", disks::power),
    ("a_disk_in_use_loses_its_power_too", disks::in_use),
    ("sync_and_syncfs_make_a_disk_durable", disks::sync_calls),
];

fn main() -> ExitCode {
    stage::main(
        &[
            (Needs::Nothing, ANYWHERE),
            (Needs::Device("/dev/net/tun"), WITH_TUN),
            (Needs::Capability, WITH_CAPABILITY),
            (Needs::Root, AS_ROOT),
            (Needs::Device("/dev/fuse"), WITH_FUSE),
        ],
        &[
            ("part_disk_suite", disks::part_disk_suite),
            ("part_busy", groups::part_busy),
            ("part_greedy", groups::part_greedy),
            ("part_grouped_suite", groups::part_grouped_suite),
            (
                "part_run_with_another_folder",
                groups::part_run_with_another_folder,
            ),
            ("part_capable_suite", capable::part_suite),
            ("part_sleep", capable::part_sleep),
            ("part_threads", nodes::part_threads),
            ("part_suite", healing::part_suite),
            ("part_dead_run", healing::part_dead_run),
        ],
    )
}
