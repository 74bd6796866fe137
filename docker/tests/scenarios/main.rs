//! Tests against a real container engine.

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

const SCENARIOS: [Scenario; 19] = [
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
    ("as_root::node_stores_data_on_its_disk", nodes::on_disk),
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
