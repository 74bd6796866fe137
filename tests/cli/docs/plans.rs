//! The rules of the rollout, each as a plan in `docs/plans/rollout`: the reference store obeys them all.
//! Plans that `bugs` runs without a bug are left to it.

use std::path::Path;
use std::sync::Mutex;

use crate::bugs::is_run_without_a_bug;
use keyquake_test_support::Scene;

/// Runs mostly wait.
const SIDE_BY_SIDE: usize = 2;

#[test]
fn the_reference_store_obeys_every_rule_of_the_rollout() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("docs/plans/rollout");
    let entries = std::fs::read_dir(folder).expect("the plans");
    let plans = entries.map(|entry| entry.expect("an entry").path());
    let plans = plans.filter(|plan| !is_run_without_a_bug(plan));
    let waiting = Mutex::new(plans.collect::<Vec<_>>());
    let undecided = Mutex::new(Vec::new());
    std::thread::scope(|scope| {
        for _ in 0..SIDE_BY_SIDE {
            scope.spawn(|| {
                loop {
                    let next = waiting.lock().expect("no thread panicked").pop();
                    let Some(plan) = next else { break };
                    match run(&plan) {
                        0 => {}
                        3 | 4 => undecided.lock().expect("no thread panicked").push(plan),
                        code => panic!("{} ends with {code}", plan.display()),
                    }
                }
            });
        }
    });
    // The machine was too busy to judge these plans, or to start their clusters in time.
    for plan in undecided.into_inner().expect("no thread panicked") {
        assert_eq!(run(&plan), 0, "{}", plan.display());
    }
}

/// The exit code of a plan's run.
fn run(plan: &Path) -> i32 {
    let plan = plan.to_str().expect("UTF-8");
    Scene::new().say(&["run", "--plan", plan]).code
}
