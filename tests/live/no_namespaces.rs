//! Runs on a host that does not permit network namespaces.

use keyquake_test_support::{CommandOutput, Scene, binary};

#[test]
fn no_permission_for_namespaces() {
    let scene = Scene::new();
    // A user namespace with a limit of zero network namespaces simulates such a host.
    let denied = |args: &str| {
        let script = format!(
            "echo 0 > /proc/sys/user/max_net_namespaces && exec {} {args}",
            binary().display()
        );
        let mut command = std::process::Command::new("unshare");
        command.args(["--user", "--map-root-user", "sh", "-c", &script]);
        command.env("KEYQUAKE_RESULTS", scene.dir.path().join("runs"));
        command
    };
    let forced = CommandOutput::capture(denied("run --network namespace"));
    assert_eq!(forced.code, 4, "{}", forced.stderr);
    assert!(
        forced
            .stderr
            .contains("no permission to create network namespaces")
    );
    assert!(
        forced.stderr.contains("--network loopback"),
        "{}",
        forced.stderr
    );
    let output = CommandOutput::capture(denied("run --faults partition"));
    assert_eq!(output.code, 4, "{}", output.stderr);
    assert!(
        output
            .stderr
            .contains("remove them from the plan or from the options"),
        "{}",
        output.stderr
    );
    let fallen_back = scene.conclusive_with(|| denied("run --seed 1 --time 6s"));
    assert_eq!(
        fallen_back.code, 0,
        "{}{}",
        fallen_back.stdout, fallen_back.stderr
    );
    assert!(
        fallen_back
            .stderr
            .contains("network: loopback, so partitions are unavailable")
    );
}
