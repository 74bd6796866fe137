//! Each fault twice: it takes effect, and its failing is noticed; on real
//! processes and namespaces.

#[expect(dead_code, reason = "shared with the scenarios of an operator's steps")]
mod actors;
#[path = "../../../cluster/tests/stage/calls.rs"]
mod calls;
mod clocks;
mod disks;
mod downs;
mod failing_disks;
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
    ("kill_of_the_dead_is_noticed", processes::kill_of_the_dead),
    (
        "kill_undone_by_another_hand_is_noticed",
        processes::kill_undone,
    ),
    (
        "kill_of_who_never_serves_again_is_noticed",
        processes::kill_not_healed,
    ),
    ("pause_takes_effect", processes::pause_takes_effect),
    ("pause_of_the_dead_is_noticed", processes::pause_of_the_dead),
    (
        "pause_undone_by_another_hand_is_noticed",
        processes::pause_undone,
    ),
    (
        "pause_undone_for_a_moment_is_noticed",
        processes::pause_interrupted,
    ),
    ("pause_loop_takes_effect", pause_loop::takes_effect),
    (
        "pause_loop_of_a_node_that_ends_is_noticed",
        pause_loop::of_a_node_that_ends,
    ),
    ("restart_takes_effect", downs::restart_takes_effect),
    ("a_whole_cluster_is_taken_down", downs::whole_cluster),
    (
        "restart_of_a_dead_node_is_noticed",
        downs::restart_of_the_dead,
    ),
    ("restart_undone_meanwhile_is_noticed", downs::restart_undone),
    ("crash_loop_takes_effect", downs::crash_loop_takes_effect),
    (
        "crash_loop_of_a_dead_node_is_noticed",
        downs::crash_loop_of_the_dead,
    ),
    (
        "crash_loop_broken_meanwhile_is_noticed",
        downs::crash_loop_broken,
    ),
    (
        "limits_without_control_groups_are_noticed",
        limits::without_groups,
    ),
    ("full_disk_takes_effect", disks::full_disk),
    (
        "full_disk_that_ends_a_node_is_healed",
        disks::full_disk_ends,
    ),
    (
        "full_disk_emptied_meanwhile_is_noticed",
        disks::full_disk_emptied,
    ),
    ("full_disk_without_a_disk_is_noticed", disks::no_disk),
    ("full_disk_without_a_file_is_noticed", disks::no_file),
    ("partitions_take_effect", links::all_take_effect),
    ("partition_one_reopened_is_noticed", links::one_reopened),
    (
        "partition_halves_reopened_is_noticed",
        links::halves_reopened,
    ),
    (
        "partition_majority_ring_reopened_is_noticed",
        links::ring_reopened,
    ),
    (
        "partition_one_way_reopened_is_noticed",
        links::one_way_reopened,
    ),
    ("a_partition_that_stays_is_noticed", links::stays_cut),
    ("a_partition_on_loopback_is_ineffective", links::on_loopback),
    (
        "network_faults_without_a_switch_are_noticed",
        network::no_switch,
    ),
    (
        "a_stop_while_looking_for_the_leader_hits_no_node",
        stopping::stop_while_aiming,
    ),
    (
        "a_stop_heals_the_active_fault_at_once",
        stopping::stop_heals,
    ),
    ("with_no_leader_nothing_is_hit", stopping::no_leader),
    ("a_follower_is_never_the_leader", stopping::follower),
];

const AS_ROOT: &[Scenario] = &[
    ("slow_cpu_takes_effect", limits::slow_cpu),
    ("slow_cpu_of_an_idle_node_is_noticed", limits::slow_cpu_idle),
    (
        "slow_cpu_lifted_meanwhile_is_noticed",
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
        "memory_limit_of_an_idle_node_is_noticed",
        limits::memory_limit_idle,
    ),
    (
        "memory_limit_lifted_meanwhile_is_noticed",
        limits::memory_limit_lifted,
    ),
];

const WITH_FUSE: &[Scenario] = &[
    ("disk_error_takes_effect", failing_disks::errors),
    ("disk_error_may_be_survived", failing_disks::survived),
    (
        "a_full_disk_refuses_to_reserve_space",
        failing_disks::reserved,
    ),
    (
        "a_node_that_is_silent_after_it_is_started_again",
        failing_disks::silence,
    ),
    ("disk_slow_takes_effect", failing_disks::slow),
    ("bit_flip_takes_effect", failing_disks::flipped_bit),
    (
        "disk_error_that_nobody_meets_is_noticed",
        failing_disks::unmet,
    ),
    (
        "disk_error_mended_meanwhile_is_noticed",
        failing_disks::mended,
    ),
];

const ON_X86_64: &[Scenario] = &[
    ("clock_takes_effect", clocks::takes_effect),
    ("clock_lasts_over_a_freeze", clocks::lasts_over_a_freeze),
    ("clock_lasts_over_a_start", clocks::lasts_over_a_start),
    (
        "clock_that_drifts_takes_effect",
        clocks::monotonic_takes_effect,
    ),
    (
        "clock_restored_meanwhile_is_noticed",
        clocks::restored_by_another,
    ),
    (
        "clock_that_is_not_read_is_noticed",
        clocks::of_a_program_that_asks_the_kernel,
    ),
];

const WITH_TUN: &[Scenario] = &[
    ("network_degraded_takes_effect", network::degraded),
    (
        "network_faults_hit_the_links_of_their_target",
        network::shapes,
    ),
    ("network_hold_takes_effect", network::hold),
    (
        "network_degraded_lifted_meanwhile_is_noticed",
        network::delay_lifted,
    ),
    ("a_loss_that_ends_is_noticed", network::loss_lifted),
    (
        "network_hold_released_meanwhile_is_noticed",
        network::hold_lifted,
    ),
    ("a_port_without_packets_is_noticed", network::port),
    ("network_faults_of_single_answers", network::answers),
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
