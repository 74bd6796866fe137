//! Tests each fault twice on real processes and namespaces: once to check that it takes effect, and once to check that
//! a missing effect is detected.

#[expect(dead_code, reason = "shared with the scenarios of an operator's steps")]
mod actors;
#[path = "../../../cluster/tests/stage/calls.rs"]
mod calls;
mod clocks;
mod disks;
mod downs;
mod failing_disks;
mod file_damage;
mod limits;
mod links;
mod loopback;
mod network;
mod outcomes;
mod pause_loop;
mod processes;
#[path = "../../../cluster/tests/stage/mod.rs"]
mod stage;
mod stopping;

use std::process::ExitCode;

use self::stage::{Needs, Scenario};

const ANYWHERE: &[Scenario] = &[
    ("kill_takes_effect", processes::kill_takes_effect),
    ("detects_kill_of_dead_node", processes::kill_of_the_dead),
    ("detects_kill_undone_externally", processes::kill_undone),
    (
        "detects_killed_node_that_never_serves_again",
        processes::kill_not_healed,
    ),
    (
        "schedule_stops_after_two_failed_heals",
        processes::schedule_stops_after_two_failed_heals,
    ),
    ("pause_takes_effect", processes::pause_takes_effect),
    ("detects_pause_of_dead_node", processes::pause_of_the_dead),
    ("detects_pause_undone_externally", processes::pause_undone),
    (
        "detects_briefly_interrupted_pause",
        processes::pause_interrupted,
    ),
    ("pause_loop_takes_effect", pause_loop::takes_effect),
    ("detects_exit_during_pause_loop", pause_loop::node_exits),
    ("restart_takes_effect", downs::restart_takes_effect),
    ("a_whole_cluster_is_taken_down", downs::all_nodes),
    ("detects_restart_of_dead_node", downs::restart_of_the_dead),
    ("detects_restart_undone_externally", downs::restart_undone),
    ("crash_loop_takes_effect", downs::crash_loop_takes_effect),
    (
        "detects_crash_loop_of_dead_node",
        downs::crash_loop_of_the_dead,
    ),
    ("detects_interrupted_crash_loop", downs::crash_loop_broken),
    ("file_damage_takes_effect", file_damage::takes_effect),
    ("detects_file_damage_without_a_file", file_damage::no_file),
    ("file_damage_keeps_a_majority", file_damage::keeps_majority),
    ("detects_limits_without_cgroups", limits::without_groups),
    ("full_disk_takes_effect", disks::full_disk),
    ("full_disk_restarts_node_that_exited", disks::full_disk_ends),
    (
        "detects_full_disk_emptied_externally",
        disks::full_disk_emptied,
    ),
    ("detects_full_disk_without_a_disk", disks::no_disk),
    ("detects_full_disk_without_files", disks::no_file),
    ("partitions_take_effect", links::all_take_effect),
    ("detects_reopened_partition_one", links::one_reopened),
    ("detects_reopened_partition_halves", links::halves_reopened),
    (
        "detects_reopened_partition_majority_ring",
        links::ring_reopened,
    ),
    (
        "detects_reopened_partition_one_way",
        links::one_way_reopened,
    ),
    ("detects_partition_that_does_not_heal", links::stays_cut),
    ("a_partition_on_loopback_is_ineffective", links::on_loopback),
    ("detects_network_fault_without_switch", network::no_switch),
    (
        "stop_during_leader_lookup_hits_no_node",
        stopping::stop_while_aiming,
    ),
    ("stop_heals_active_fault_immediately", stopping::stop_heals),
    ("with_no_leader_nothing_is_hit", stopping::no_leader),
    ("a_slow_leader_is_hit", stopping::slow_leader),
    ("a_follower_is_never_the_leader", stopping::follower),
];

const AS_ROOT: &[Scenario] = &[
    ("slow_cpu_takes_effect", limits::slow_cpu),
    ("detects_slow_cpu_on_idle_node", limits::slow_cpu_idle),
    (
        "detects_cpu_limit_lifted_externally",
        limits::slow_cpu_lifted,
    ),
    (
        "memory_limit_that_kills_takes_effect",
        limits::memory_limit_kills,
    ),
    (
        "memory_limit_that_is_survived_takes_effect",
        limits::memory_limit_survived,
    ),
    (
        "detects_memory_limit_on_idle_node",
        limits::memory_limit_idle,
    ),
    (
        "detects_memory_limit_lifted_externally",
        limits::memory_limit_lifted,
    ),
];

const WITH_FUSE: &[Scenario] = &[
    ("disk_error_takes_effect", failing_disks::errors),
    ("disk_error_may_be_survived", failing_disks::survived),
    ("no_space_error_rejects_fallocate", failing_disks::reserved),
    (
        "restarts_node_that_stops_serving_after_disk_error",
        failing_disks::silence,
    ),
    ("disk_slow_takes_effect", failing_disks::slow),
    ("bit_flip_takes_effect", failing_disks::flipped_bit),
    ("detects_disk_error_that_never_occurs", failing_disks::unmet),
    (
        "detects_disk_error_cleared_externally",
        failing_disks::repaired,
    ),
];

const ON_X86_64: &[Scenario] = &[
    ("clock_takes_effect", clocks::takes_effect),
    ("clock_skew_survives_freeze", clocks::lasts_over_a_freeze),
    ("clock_skew_survives_restart", clocks::lasts_over_a_start),
    (
        "clock_that_drifts_takes_effect",
        clocks::monotonic_takes_effect,
    ),
    (
        "detects_clock_restored_externally",
        clocks::restored_by_another,
    ),
    (
        "detects_clock_that_is_never_read",
        clocks::bypassed_by_raw_syscalls,
    ),
];

const WITH_TUN: &[Scenario] = &[
    ("network_degraded_takes_effect", network::degraded),
    (
        "network_faults_hit_the_links_of_their_target",
        network::shapes,
    ),
    ("network_hold_takes_effect", network::hold),
    ("detects_delay_lifted_externally", network::delay_lifted),
    ("detects_loss_lifted_externally", network::loss_lifted),
    ("detects_hold_released_externally", network::hold_lifted),
    ("detects_port_without_traffic", network::port),
    (
        "network_faults_withhold_single_responses",
        network::withheld_responses,
    ),
];

fn main() -> ExitCode {
    stage::main(
        &[
            (Needs::Nothing, ANYWHERE),
            (Needs::Root, AS_ROOT),
            (Needs::Device("/dev/fuse"), WITH_FUSE),
            (Needs::X86_64, ON_X86_64),
            (Needs::Device("/dev/net/tun"), WITH_TUN),
        ],
        &[
            ("part_node", actors::part_node),
            ("part_scribe", disks::part_scribe),
            ("part_stubborn_scribe", disks::part_stubborn_scribe),
            ("part_bookkeeper", failing_disks::part_bookkeeper),
            ("part_silent", failing_disks::part_silent),
            ("part_reserver", failing_disks::part_reserver),
            ("part_timekeeper", clocks::part_timekeeper),
            ("part_asker", clocks::part_asker),
            ("part_idle", limits::part_idle),
            ("part_busy", limits::part_busy),
            ("part_hungry", limits::part_hungry),
            ("part_writer", limits::part_writer),
        ],
    )
}
