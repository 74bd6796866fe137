//! Container options that are rejected before a Docker daemon is needed.

use keyquake_test_support::Scene;

#[test]
fn reports_a_missing_docker_daemon() {
    let scene = Scene::new();
    let mut command = scene.keyquake(&["run", "--runtime", "docker", "--time", "8s"]);
    command.env("DOCKER_HOST", "unix:///nowhere/docker.sock");
    let said = keyquake_test_support::CommandOutput::of(command.output().expect("keyquake starts"));
    assert_eq!(said.code, 4, "{}", said.stderr);
    assert!(
        said.stderr.contains("unix:///nowhere/docker.sock")
            && said.stderr.contains("apt-get install docker.io"),
        "{}",
        said.stderr
    );
}

#[test]
fn image_requires_the_docker_runtime() {
    let scene = Scene::new();
    let said = scene.say(&["run", "--image", "6a=x", "--time", "8s"]);
    assert_eq!(said.code, 2, "{}", said.stderr);
    assert!(
        said.stderr.contains("--image requires --runtime docker"),
        "{}",
        said.stderr
    );
}
