//! A plan in `docs/plans`, and the test that runs it.

use std::fs;

use keyquake::Plan;
use keyquake::plan::RuntimeName;
use keyquake_cluster::{Groups, check_clocks, check_devices};
use keyquake_test_support::{Scene, root};
use libtest_mimic::Trial;

/// Reads the plan at `path`, relative to `docs`.
pub fn read(path: &str) -> Plan {
    Plan::read(&root().join("docs").join(path)).expect("a valid plan")
}

/// Returns the name of a plan without `plans/` and the extension, such as `rollout/only-6a`.
pub fn short_name(path: &str) -> &str {
    path.trim_start_matches("plans/").trim_end_matches(".toml")
}

/// Returns a version of the plan that runs in containers, if it is a rollout plan, or has faults that the helper
/// container injects. Only those plans are tested in both runtimes.
pub fn in_containers(path: &str) -> Option<Plan> {
    let mut plan = read(path);
    plan.cluster.runtime = RuntimeName::Docker;
    let needs_helper = plan.disks().is_mounted() || plan.impairs_clients();
    (needs_helper || path.starts_with("plans/rollout/")).then_some(plan)
}

/// Writes `plan` to the test directory and returns its path.
pub fn write(scene: &Scene, plan: &Plan) -> String {
    scene.file("plan.toml", plan.to_toml().expect("a plan is TOML"))
}

/// Creates a test that is ignored if the host does not support `plan`.
pub fn test(name: String, plan: Plan, body: impl FnOnce(Plan) + Send + 'static) -> Trial {
    let supported = is_supported(&plan);
    Trial::test(name, move || {
        body(plan);
        Ok(())
    })
    .with_ignored_flag(!supported)
}

fn is_supported(plan: &Plan) -> bool {
    let fuse = || fs::File::options().write(true).open("/dev/fuse");
    !plan.cluster.runtime.is_process()
        || (!plan.mounts_disks() || fuse().is_ok())
            && (!plan.needs_switch() || check_devices().is_ok())
            && (!plan.needs_groups() || Groups::possible().is_ok())
            && (!plan.needs_clocks() || check_clocks().is_ok())
}
