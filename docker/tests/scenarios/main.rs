//! Tests against a real container engine.

mod disks;
mod healing;
mod images;
mod limits;
mod links;
mod nodes;
mod parts;
mod stage;

use std::process::ExitCode;

use libtest_mimic::Trial;

type Scenario = (&'static str, fn());

const SCENARIOS: [Scenario; 26] = [
    ("kill_is_detected_and_keeps_data", nodes::kill),
    ("cannot_kill_or_pause_stopped_node", nodes::down),
    ("stop_escalates_to_sigkill", nodes::stop),
    (
        "companion_processes_die_with_node",
        nodes::companion_processes,
    ),
    ("pause_stops_every_thread_of_every_process", nodes::pause),
    ("image_change_keeps_data_and_cuts", nodes::replace),
    ("partitions_are_applied_and_healed", links::partitions),
    ("cut_survives_restart_and_spares_clients", links::silence),
    ("oom_kill_is_reported", limits::memory),
    ("cpu_limit_throttles_node", limits::cpu_limit_throttles_node),
    ("client_links_can_be_held_and_use_reno", links::clients),
    ("node_stores_data_on_its_disk", disks::on_disk),
    ("power_loss_keeps_only_synced_data", disks::power_loss),
    ("node_on_a_disk_has_no_capabilities", disks::unprivileged),
    (
        "missing_program_on_a_disk_is_an_error",
        disks::missing_program,
    ),
    ("engine_allows_every_fault", disks::no_limits),
    (
        "helper_saves_disks_of_killed_suite",
        healing::killed_with_disks,
    ),
    (
        "heal_saves_disks_of_killed_helper",
        healing::killed_with_helper,
    ),
    ("uses_image_by_name", images::by_name),
    ("builds_image_from_static_binary", images::from_binary),
    ("reports_unavailable_images", images::wrong),
    ("images_are_built_once", images::once),
    (
        "heal_removes_containers_of_killed_suite",
        healing::killed_suite,
    ),
    ("heal_removes_late_containers", healing::late),
    ("cancelled_start_leaks_nothing", healing::cut_short),
    ("journal_is_kept_without_engine", healing::no_engine),
];

fn main() -> ExitCode {
    let mut args = std::env::args_os();
    if args.nth(1).is_some_and(|arg| arg == "agent") {
        return keyquake_docker::agent::main(args);
    }
    if let Ok(part) = std::env::var(parts::PART) {
        parts::play(&part);
        return ExitCode::SUCCESS;
    }
    let trials = SCENARIOS.map(|(name, play)| {
        Trial::test(name, move || {
            play();
            Ok(())
        })
    });
    stage::run(trials.into())
}
