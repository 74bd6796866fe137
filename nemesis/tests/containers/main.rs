//! Tests faults on containers in a real Docker engine.

#[expect(dead_code, reason = "shared with scenarios that need more of it")]
#[path = "../scenarios/actors.rs"]
mod actors;
#[expect(dead_code, reason = "shared with scenarios that need more of it")]
#[path = "../../../docker/tests/scenarios/stage.rs"]
mod docker_stage;
mod faults;
#[path = "../scenarios/outcomes.rs"]
mod outcomes;
mod parts;
mod stage;

use std::process::ExitCode;

use libtest_mimic::Trial;

const SCENARIOS: [(&str, fn()); 10] = [
    ("kill", faults::kill),
    ("pause", faults::pause),
    ("restart", faults::restart),
    ("crash_loop", faults::crash_loop),
    ("partitions", faults::partitions),
    ("network", faults::network),
    ("slow::slow_cpu", faults::slow_cpu),
    ("slow::memory_limit", faults::memory_limit),
    ("full_disk", faults::full_disk),
    ("clock", faults::clock),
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
        Trial::test(
            format!("{name}_takes_effect_and_failure_is_detected"),
            move || {
                play();
                Ok(())
            },
        )
    });
    docker_stage::run(trials.into())
}
