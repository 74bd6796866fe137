//! The built-in scenarios on the reference store.

use keyquake_test_support::{CommandOutput, Scene, leftovers, verdict_of};

/// Asserts that standard error contains all `texts` in this order.
fn assert_steps(output: &CommandOutput, texts: &[&str]) {
    let mut rest = output.stderr.as_str();
    for text in texts {
        let (_, after) = rest
            .split_once(text)
            .unwrap_or_else(|| panic!("`{text}` is missing or out of order"));
        rest = after;
    }
}

fn assert_valid_rollout(runtime: &str) {
    let scene = Scene::new();
    let args = [
        "run",
        "--scenario",
        "rollout",
        "--json",
        "--runtime",
        runtime,
    ];
    let output = scene.conclusive(&args);
    assert_eq!(output.code, 0);
    let result = output.json();
    for id in ["LIN", "ROL-HALT", "ENC-PLAIN", "ENC-NONCE", "ENC-BOUNDARY"] {
        assert_eq!(verdict_of(&result, id), "valid", "{id}");
    }
    assert_steps(
        &output,
        &[
            "6B → 6C",
            "6C → 6D",
            "cutover to encrypted storage",
            "6D → 6E",
            "cutover to an encrypted Raft log",
            "6E → 6F",
        ],
    );
    assert_eq!(leftovers(scene.dir.path()), [] as [String; 0]);
}

#[test]
fn the_upgrade_to_6b_is_valid_on_loopback_and_shows_each_step() {
    let args = ["run", "--scenario", "6a-to-6b", "--network", "loopback"];
    let scene = Scene::new();
    let output = scene.conclusive_with(|| {
        let mut command = scene.keyquake(&args);
        // Force the summary format that is used on terminals.
        command.env("CLICOLOR_FORCE", "1").env_remove("NO_COLOR");
        command
    });
    assert_eq!(output.code, 0);
    assert_steps(
        &output,
        &[
            "6A → 6B",
            "6A → 6B",
            "encryption flag off",
            "encryption flag on",
            "key bootstrap",
            "on 6A halted with ErrKEKNotConfigured (as expected)",
            "6A → 6B",
            "killed leader n",
            "ms into the key rotation",
            "restarted",
            "killed follower n",
            "ms into the key rotation",
            "restarted",
        ],
    );
    for check in ["LIN: registers are linearizable", "ROL-RECOVER: "] {
        assert!(output.stdout.contains(check), "{check}");
    }
}

#[test]
fn the_rollout_is_valid_and_checks_the_disks() {
    assert_valid_rollout("process");
}

mod slow {
    use super::*;

    #[test]
    fn the_rollout_is_valid_in_containers() {
        assert_valid_rollout("docker");
    }

    #[test]
    fn the_rollout_catches_the_encryption_bug_in_the_readme() {
        let args = [
            "run",
            "--scenario",
            "rollout",
            "--bug",
            "epoch-restarts",
            "--json",
        ];
        let output = Scene::new().conclusive(&args);
        assert_eq!(output.code, 1);
        assert_eq!(verdict_of(&output.json(), "ENC-NONCE"), "violated");
    }
}
