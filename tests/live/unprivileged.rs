//! The main job without root: namespaces of its own where the host allows
//! them, loopback where it doesn't.

use keyquake_test_support::{CommandOutput, Scene, binary};
use std::os::unix::fs::PermissionsExt;
use std::process::Command;

mod as_root {
    use super::*;

    #[test]
    fn a_user_without_privileges_can_run_the_main_job() {
        let scene = Scene::new();
        // The build folder may be closed to others.
        let own = scene.dir.path().join("keyquake");
        std::fs::copy(binary(), &own).expect("a copy of the binary");
        for path in [scene.dir.path(), &own] {
            std::fs::set_permissions(path, std::fs::Permissions::from_mode(0o777))
                .expect("a mode for all");
        }
        let as_nobody = |words: &[&str]| {
            let mut command = Command::new("setpriv");
            command
                .args(["--reuid", "65534", "--regid", "65534", "--clear-groups"])
                .arg(&own)
                .args(words)
                .env("KEYQUAKE_RESULTS", scene.dir.path().join("runs"))
                .current_dir(scene.dir.path());
            command
        };
        // Faults that need root are refused when they are asked for, and are not drawn otherwise.
        let refused = CommandOutput::heard(as_nobody(&[
            "run",
            "--seed",
            "2",
            "--faults",
            "memory-limit",
        ]));
        assert_eq!(refused.code, 4, "{}", refused.stderr);
        for word in ["control groups", "--runtime docker", "leave slow-cpu"] {
            assert!(refused.stderr.contains(word), "{}", refused.stderr);
        }
        let said = scene.conclusive_with(|| as_nobody(&["run", "--seed", "2", "--time", "8s"]));
        assert_eq!(said.code, 0, "{}{}", said.stdout, said.stderr);
        let info = std::fs::read_to_string(scene.run_folder().join("run.json")).expect("run.json");
        // The run may have namespaces or loopback; it must say which, and what loopback lacks.
        let kind_said = info.contains("\"kind\": \"namespace\"")
            || (info.contains("\"kind\": \"loopback\"") && info.contains("no partitions"));
        assert!(kind_said, "{info}");
    }
}
