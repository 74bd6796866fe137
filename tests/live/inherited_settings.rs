//! Settings that a run inherits from its parent process must not change its verdict.

use keyquake_test_support::{Scene, verdict_of};
use nix::sys::signal::{SigHandler, Signal, signal};
use std::os::unix::process::CommandExt;

/// Some window managers ignore SIGCHLD, and all their children inherit that.
#[test]
fn kills_are_observed_when_sigchld_is_ignored() {
    let scene = Scene::new();
    let args = [
        "run", "--json", "--seed", "7", "--time", "8s", "--faults", "kill",
    ];
    let deafen = || {
        // SAFETY: `SigIgn` installs no handler.
        unsafe { signal(Signal::SIGCHLD, SigHandler::SigIgn) }?;
        Ok(())
    };
    let output = scene.conclusive_with(|| {
        let mut command = scene.keyquake(&args);
        // SAFETY: The closure only makes one system call.
        unsafe { command.pre_exec(deafen) };
        command
    });
    assert_eq!(output.code, 0, "{}", output.stderr);
    let result = output.json();
    assert_eq!(verdict_of(&result, "ROL-RESTART"), "valid");
    assert!(result["stats"]["faults"]["effective"].as_u64() > Some(0));
}
