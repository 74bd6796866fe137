//! Without a seeded bug, the reference store is valid under every plan of the matrix and the rollout.

use std::collections::BTreeSet;

use keyquake::Plan;
use keyquake_test_support::{Scene, matrix};
use libtest_mimic::Trial;

use crate::plan_file;

const SEEDS: std::ops::RangeInclusive<u64> = 1..=20;

pub fn tests() -> Vec<Trial> {
    let paths: BTreeSet<String> = matrix::rows()
        .into_iter()
        .map(|row| row.plan)
        .chain(matrix::plans_in("plans/matrix"))
        .chain(matrix::plans_in("plans/rollout"))
        .collect();
    let mut tests = Vec::new();
    for path in &paths {
        let name = plan_file::short_name(path);
        let plan = plan_file::read(path);
        tests.push(plan_file::test(
            format!("clean::slow::{name}"),
            plan,
            assert_valid,
        ));
        if let Some(plan) = plan_file::in_containers(path) {
            let name = format!("clean::slow::in_containers::{name}");
            tests.push(plan_file::test(name, plan, assert_valid));
        }
    }
    tests.extend(SEEDS.map(|seed| {
        Trial::test(format!("clean::slow::seed_{seed}"), move || {
            let output = Scene::new().conclusive(&["run", "--seed", &seed.to_string()]);
            assert_eq!(output.code, 0);
            Ok(())
        })
    }));
    tests
}

fn assert_valid(plan: Plan) {
    let scene = Scene::new();
    let output = scene.conclusive(&["run", "--plan", &plan_file::write(&scene, &plan)]);
    assert_eq!(output.code, 0);
}
