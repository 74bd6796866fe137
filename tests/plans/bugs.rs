//! Each seeded bug violates its invariant under the plans that `docs/matrix.toml` lists for it.

use std::collections::BTreeMap;

use keyquake::Plan;
use keyquake_test_support::matrix::{self, Row};
use keyquake_test_support::{Scene, retry};
use libtest_mimic::Trial;

use crate::plan_file;

/// Bugs that depend on a narrow timing window or on the speed of the host. Many runs miss them, so only `./test --slow`
/// tests them.
const OFTEN_MISSED: [&str; 3] = [
    "back-off-grows",
    "connections-never-freed",
    "large-values-keep-key",
];

/// Bugs that need a power loss or a failing disk. `./test --live` runs them in addition to one bug per invariant.
const DISK_BUGS: [&str; 2] = ["sidecar-not-synced", "failed-sync-ignored"];

/// The bugs that `./test --live` also runs in containers. They disable a startup guard, allow a cutover although a member
/// is not configured for encryption, and ignore a disk error.
const CONTAINER_BUGS: [&str; 3] = [
    "guard-skips-kek",
    "capable-without-flag",
    "failed-sync-ignored",
];

/// Bugs that a generated plan exposes, as in `keyquake run --bug NAME`.
const DEFAULT_PLAN_BUGS: [&str; 3] = ["stale-read", "lost-write", "double-apply"];

const ATTEMPTS: usize = 6;

pub fn tests() -> Vec<Trial> {
    let rows = matrix::rows();
    let representatives = one_per_invariant(&rows);
    let tier = |live: bool| if live { "" } else { "slow::" };
    let mut tests = Vec::new();
    for row in &rows {
        let bug = row.bug.as_str();
        let name = format!(
            "{}::{bug}::{}",
            row.breaks,
            plan_file::short_name(&row.plan)
        );
        let is_live = DISK_BUGS.contains(&bug)
            || representatives.get(&*row.breaks) == Some(&(bug, &*row.plan));
        let plan = plan_file::read(&row.plan);
        tests.push(test(format!("bugs::{}{name}", tier(is_live)), row, plan));
        if let Some(plan) = plan_file::in_containers(&row.plan) {
            let tier = tier(CONTAINER_BUGS.contains(&bug));
            tests.push(test(
                format!("bugs::{tier}in_containers::{name}"),
                row,
                plan,
            ));
        }
    }
    for bug in DEFAULT_PLAN_BUGS {
        let row = rows
            .iter()
            .find(|row| row.bug == bug)
            .cloned()
            .expect("the table lists the bug");
        tests.push(Trial::test(
            format!("bugs::slow::{bug}::generated"),
            move || {
                let text = Scene::new().run(&["plan", "--seed", "1"]).stdout;
                assert_found(&row, Plan::parse(&text).expect("a valid plan"));
                Ok(())
            },
        ));
    }
    tests
}

/// Returns the bug and plan that represent each invariant in `./test --live`. For each invariant, this is the shortest
/// plan that does not need FUSE.
fn one_per_invariant(rows: &[Row]) -> BTreeMap<&str, (&str, &str)> {
    let mut candidates: Vec<_> = rows
        .iter()
        .filter(|row| !OFTEN_MISSED.contains(&&*row.bug))
        .map(|row| (row, plan_file::read(&row.plan)))
        .collect();
    candidates.sort_by_key(|(_, plan)| (plan.mounts_disks(), plan.time));
    let mut chosen = BTreeMap::new();
    for (row, _) in candidates {
        chosen
            .entry(&*row.breaks)
            .or_insert((&*row.bug, &*row.plan));
    }
    chosen
}

fn test(name: String, row: &Row, plan: Plan) -> Trial {
    let row = row.clone();
    plan_file::test(name, plan, move |plan| assert_found(&row, plan))
}

fn assert_found(row: &Row, mut plan: Plan) {
    plan.cluster.bugs = vec![row.bug.clone()];
    retry(ATTEMPTS, || {
        let scene = Scene::new();
        let output = scene.run(&["run", "--json", "--plan", &plan_file::write(&scene, &plan)]);
        assert!([0, 1, 3].contains(&output.code), "the run has no verdict");
        // Like `keyquake matrix`, each attempt uses the next seed.
        plan.seed += 1;
        let verdict = output.json();
        let found = verdict["invariants"]
            .as_array()
            .expect("a verdict has invariants")
            .iter()
            .any(|invariant| invariant["id"] == *row.breaks && invariant["verdict"] == "violated");
        if !found {
            return Err(format!("missed the bug: {} is not violated", row.breaks));
        }
        assert_eq!(output.code, 1);
        Ok(())
    });
}
