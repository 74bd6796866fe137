//! Tests of the cluster with real processes, namespaces and disks.

#[path = "../stage/calls.rs"]
mod calls;
mod capable;
mod disks;
mod errors;
mod groups;
mod healing;
mod links;
mod nodes;
mod responses;
#[expect(dead_code, reason = "shared with scenarios that need more of it")]
#[path = "../stage/mod.rs"]
mod stage;
mod switched;

use std::process::ExitCode;

use self::stage::{Needs, Scenario};

const ANYWHERE: &[Scenario] = &[
    (
        "probe_detects_exactly_the_cut_links",
        links::cut_is_seen_exactly,
    ),
    (
        "cut_drops_one_direction_of_established_connection",
        links::cut_silences_tcp,
    ),
    (
        "hub_reaches_every_node_despite_cuts",
        links::hub_stays_connected,
    ),
    ("namespace_survives_node_restart", nodes::namespace_survives),
    ("start_kill_stop_restart", nodes::lifecycle),
    ("exit_is_detected_and_logged", nodes::own_end),
    ("late_subscriber_sees_every_exit", nodes::late_subscriber),
    ("freeze_and_thaw", nodes::frozen),
    ("pause_stops_every_thread", nodes::pause),
    (
        "pause_works_while_node_forks",
        nodes::paused_while_spawning_children,
    ),
    ("children_die_with_node", nodes::children),
    ("loopback_rejects_link_faults", errors::loopback),
    ("missing_permission_is_explained", errors::denied),
    ("rejects_multithreaded_process", errors::threads),
    ("reports_unusable_binary", errors::not_startable),
    ("reports_unusable_directory", errors::no_directory),
    ("reports_invalid_arguments", errors::misuse),
    ("killed_suite_leaks_nothing", healing::killed_suite),
    ("heal_kills_only_orphans", healing::orphan),
    ("ignored_sigchld_is_not_inherited", nodes::ignored_sigchld),
    ("broken_journals_are_reported", healing::broken_journals),
    ("cpu_limit_throttles_node", groups::cpu_limit_throttles_node),
    ("oom_kill_is_reported", groups::memory),
    ("limits_require_cgroup", groups::no_groups),
    ("heal_removes_cgroups", groups::killed_suite),
    ("full_disk_affects_one_node", disks::full),
    ("node_stores_data_on_its_disk", disks::node),
    ("data_is_copied_back_from_disk", disks::copied_back),
    ("failed_mount_leaks_nothing", disks::refused),
    ("heal_skips_foreign_directories", groups::foreign_dirs),
];

const WITH_TUN: &[Scenario] = &[
    (
        "switch_delivers_held_packets_in_order",
        switched::held_in_order,
    ),
    ("switch_resets_connections", switched::refused),
    ("switch_cuts_links", switched::cut),
    ("switched_nodes_do_not_use_bbr", switched::without_bbr),
    (
        "proxy_withholds_responses_to_one_method",
        responses::one_method,
    ),
    ("proxy_relays_other_protocols", responses::other_protocol),
];

const WITH_CAPABILITY: &[Scenario] = &[
    (
        "nodes_with_a_capability_die_with_the_suite",
        capable::killed_suite,
    ),
    ("heal_kills_node_that_outlives_guard", capable::orphan),
];

const AS_ROOT: &[Scenario] = &[("heal_unmounts_disks", disks::killed_suite)];

const WITH_FUSE: &[Scenario] = &[
    ("power_loss_discards_unsynced_data", disks::power),
    ("power_loss_works_on_busy_disk", disks::in_use),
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
                groups::part_run_with_another_dir,
            ),
            ("part_capable_suite", capable::part_suite),
            ("part_sleep", capable::part_sleep),
            ("part_threads", nodes::part_threads),
            ("part_suite", healing::part_suite),
            ("part_dead_run", healing::part_dead_run),
        ],
    )
}
