//! Stores with a separate binary for each release. The reference store simulates this, because a copy of keyquake
//! named `keyquake-node-6b` runs as a node of release 6b.

use keyquake_test_support::plans::{binary_for, write_roll_to};
use keyquake_test_support::{
    CommandOutput, Scene, binary, leftovers, poll_while_running, run_dirs, verdict_of,
};
use serde_json::Value;
use std::io::Write;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

/// Creates the binary for a release. The release name is appended to the file's contents, so that each binary has a
/// different digest.
fn create_binary(dir: &Path, release: &str) -> PathBuf {
    let path = dir.join(format!("keyquake-node-{release}"));
    std::fs::copy(binary(), &path).expect("a copy of keyquake");
    let mut file = std::fs::OpenOptions::new()
        .append(true)
        .open(&path)
        .expect("the copy is writable");
    file.write_all(release.as_bytes())
        .expect("the suffix is written");
    path
}

fn run_json(scene: &Scene) -> Value {
    let text = std::fs::read(scene.run_dir().join("run.json")).expect("run.json");
    serde_json::from_slice(&text).expect("JSON")
}

#[test]
fn a_node_is_upgraded_to_another_binary() {
    let scene = Scene::new();
    let old = binary_for("6a", &create_binary(scene.dir.path(), "6a"));
    let new = binary_for("6B", &create_binary(scene.dir.path(), "6b"));
    let plan = write_roll_to(&scene, "6b");
    let args = ["run", "--plan", &plan, "--binary", &old, "--binary", &new];
    let output = scene.conclusive(&[&args[..], &["--json"]].concat());
    assert_eq!(output.code, 0, "{}", output.stderr);
    assert_eq!(verdict_of(&output.json(), "SELF-NONEMPTY"), "valid");
    let info = run_json(&scene);
    let binaries = info["binaries"].as_array().expect("binaries");
    let releases: Vec<_> = binaries.iter().map(|binary| &binary["releases"]).collect();
    assert_eq!(
        releases,
        [&serde_json::json!(["6a"]), &serde_json::json!(["6b"])]
    );
    assert_ne!(binaries[0]["digest"], binaries[1]["digest"]);
    let repeat = info["command"].as_str().expect("a command");
    assert!(
        repeat.contains(&format!("--binary {old} --binary {new}")),
        "{repeat}"
    );
}

#[test]
fn a_binary_can_be_replaced_during_the_run() {
    let scene = Scene::new();
    let old = binary_for("6a", &create_binary(scene.dir.path(), "6a"));
    let path = create_binary(scene.dir.path(), "6b");
    let new = binary_for("6b", &path);
    let plan = write_roll_to(&scene, "6b");
    let args = ["run", "--plan", &plan, "--binary", &old, "--binary", &new];
    let mut command = scene.keyquake(&[&args[..], &["--json"]].concat());
    command.stdout(std::process::Stdio::piped());
    let other = create_binary(scene.dir.path(), "6c");
    let mut run = command.spawn().expect("keyquake starts");
    poll_while_running(&mut run, || run_dirs(&scene.dir.path().join("runs")).pop())
        .expect("the run starts");
    // Replace the binary during the run, after its digest has been recorded.
    std::fs::rename(other, &path).expect("the binary is replaced");
    let output = CommandOutput::of(run.wait_with_output().expect("keyquake exits"));
    assert_ne!(output.code, 1, "{}", output.stdout);
    // The step is proven only if the node runs the binary with the recorded digest.
    assert_eq!(output.json()["stats"]["faults"]["effective"], 1);
}

/// Creates a script that runs the reference store with these arguments.
fn create_script(scene: &Scene, name: &str, args: &str) -> String {
    let text = format!("#!/bin/sh\nexec '{}' {args}\n", binary().display());
    let path = scene.file(name, &text);
    std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o755)).expect("chmod");
    path
}

/// Writes a plan that rolls n2 to another release and back.
fn write_round_trip(scene: &Scene, system: &str, from: &str, to: &str) -> String {
    let text = format!(
        r#"
            format = 1
            seed = 3
            time = "5s"
            faults = [
              {{ at = "1s", fault = "roll", target = "n2", release = "{to}" }},
              {{ at = "3s", fault = "roll", target = "n2", release = "{from}" }},
            ]
            cluster = {{ system = "{system}", nodes = 3, release = "{from}" }}
            workloads = [{{ name = "register", rate = 60.0 }}]
        "#
    );
    scene.file("round-trip.toml", &text)
}

#[test]
fn rolls_between_two_names_of_one_script() {
    for (from, to) in [("6f@previous", "6f"), ("old", "new"), ("6f", "new")] {
        let scene = Scene::new();
        let script = create_script(&scene, "node.sh", r#"node "$@""#);
        let plan = write_round_trip(&scene, "elastickv", from, to);
        let old = format!("{from}={script}");
        let output = scene.conclusive(&[
            "run", "--plan", &plan, "--binary", &old, "--binary", &script,
        ]);
        assert_eq!(output.code, 0, "{from}: {}{}", output.stdout, output.stderr);
    }
}

#[test]
fn a_stored_run_is_repeated_with_both_builds() {
    let scene = Scene::new();
    let old = format!("6f@previous={}", create_script(&scene, "old.sh", r#""$@""#));
    let new = create_script(&scene, "new.sh", r#""$@" --bug engine-marker-renamed"#);
    let plan = write_round_trip(&scene, "reference", "6f@previous", "6f");
    let first = scene.run(&[
        "run", "--json", "--plan", &plan, "--binary", &old, "--binary", &new,
    ]);
    assert_eq!(verdict_of(&first.json(), "ROL-RESTART"), "violated");
    let stored = scene.run_dir().display().to_string();
    let again = scene.run(&["run", "--json", "--plan", &stored]);
    assert_eq!(verdict_of(&again.json(), "ROL-RESTART"), "violated");
}

#[test]
fn what_a_launcher_leaves_behind_is_scanned_or_ended() {
    let scene = Scene::new();
    let script = format!(
        "#!/bin/sh\nsetsid sh -c 'sleep 60; :' {0} </dev/null >/dev/null 2>&1 &\n\
         (sleep 3; cat {0}/runs/*/kek >\"$TMPDIR/key\"; sleep 1; rm \"$TMPDIR/key\") &\nexec {1} \"$@\"\n",
        scene.dir.path().display(),
        binary().display()
    );
    scene.executable("launcher", script);
    let output = scene.run(&[
        "run",
        "--system=reference",
        "--binary=./launcher",
        "--encryption=raft",
        "--faults=none",
        "--time=6s",
        "--json",
    ]);
    assert_eq!(verdict_of(&output.json(), "ENC-KEYS-SECRET"), "violated");
    assert!(
        output.stdout.contains("evidence/removed/n"),
        "{}",
        output.stdout
    );
    assert_eq!(leftovers(scene.dir.path()), [] as [String; 0]);
}
