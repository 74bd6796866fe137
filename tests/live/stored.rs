//! Stored runs that belong to another user.

mod as_root {
    use std::fs::{self, Permissions};
    use std::os::unix::fs::PermissionsExt;
    use std::os::unix::process::CommandExt;
    use std::process::Command;

    use keyquake_test_support::{CommandOutput, Scene, binary, recorded};

    /// An unprivileged user and group ID.
    const UNPRIVILEGED: u32 = 65534;

    #[test]
    fn a_report_is_shown_without_permission_to_write() {
        assert!(nix::unistd::geteuid().is_root(), "this test needs root");
        let scene = Scene::new();
        let results = scene.dir.path().join("runs");
        recorded::unpack("valid", &results);
        // Regenerate the report first. The unprivileged user cannot replace an outdated one, and would get a warning.
        assert_eq!(scene.run(&["report", "latest"]).code, 0);

        // Copy the binary, because the unprivileged user may have no access to the build directory.
        let copy = scene.dir.path().join("keyquake");
        fs::copy(binary(), &copy).expect("a copy of the binary");
        for path in [scene.dir.path(), &results, &copy] {
            fs::set_permissions(path, Permissions::from_mode(0o755)).expect("the mode is set");
        }
        let mut command = Command::new(copy);
        command
            .args(["report", "latest"])
            .env("KEYQUAKE_RESULTS", &results)
            .current_dir(scene.dir.path())
            .uid(UNPRIVILEGED)
            .gid(UNPRIVILEGED);
        let output = CommandOutput::capture(command);
        assert_eq!((output.code, output.stderr.as_str()), (0, ""));
        assert!(output.stdout.contains("report.html"), "{}", output.stdout);
    }
}
