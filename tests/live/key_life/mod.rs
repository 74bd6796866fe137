//! The `rotation` scenario on a real Redis, behind an encrypting proxy that makes one mistake at a time.

use keyquake_test_support::{CommandOutput, Scene, require_binary};

/// Returns the path of the store file.
fn store(scene: &Scene, bug: &str) -> String {
    require_binary("redis-server");
    require_binary("python3");
    let script = scene.file(
        "keyring.py",
        include_str!("keyring.py").replace("SELECTED", bug),
    );
    scene.file(
        "store.toml",
        include_str!("store.toml").replace("KEYRING", &script),
    )
}

fn rotation(bug: &str) -> CommandOutput {
    let scene = Scene::new();
    scene.conclusive(&[
        "run",
        "--scenario",
        "rotation",
        "--json",
        "--system",
        &store(&scene, bug),
    ])
}

fn assert_violated(bug: &str, invariant: &str, explanation: &str) {
    let result = rotation(bug).json();
    let all = result["invariants"].as_array().expect("a list");
    let own = all
        .iter()
        .find(|one| one["id"] == invariant)
        .expect("the invariant");
    assert!(
        own["findings"].to_string().contains(explanation),
        "{result:#}"
    );
}

#[test]
fn redis_python_store_check_lists_the_checks_of_a_single_node() {
    let scene = Scene::new();
    let output = scene.run(&["store", "check", &store(&scene, "none")]);
    assert_eq!(output.code, 0);
    for line in [
        "+ Start with the wrong key",
        "- No reused nonce: needs `envelopes",
    ] {
        assert!(output.stdout.contains(line), "{}", output.stdout);
    }
}

#[test]
fn redis_python_unrelated_nodes_are_no_cluster() {
    let scene = Scene::new();
    let path = store(&scene, "none");
    let text = std::fs::read_to_string(&path).expect("the file exists");
    scene.file("store.toml", text.replace("nodes = [1]", ""));
    let output = scene.run(&["store", "check", &path]);
    assert!(
        output.code != 0 && output.stdout.contains("not one cluster"),
        "{}",
        output.stdout
    );
}

mod fuse_disk {
    use super::*;

    #[test]
    fn redis_python_correct_keyring_is_valid() {
        let output = rotation("none");
        assert_eq!(output.code, 0);
        assert!(!output.stderr.contains("not tested"), "{}", output.stderr);
    }

    #[test]
    fn redis_python_wrong_key_replaces_the_keyring() {
        assert_violated(
            "replaces-keyring",
            "ROL-RESTART",
            "after a start with the wrong key",
        );
    }

    #[test]
    fn redis_python_new_key_is_ignored() {
        assert_violated("ignores-new-key", "ROL-RESTART", "without its old key");
    }

    #[test]
    fn redis_python_first_key_is_written_in_place() {
        assert_violated(
            "first-write-in-place",
            "ROL-RESTART",
            "a crash in its first start",
        );
    }

    mod slow {
        use super::*;

        #[test]
        fn redis_python_errors_are_as_good_as_a_refusal() {
            assert_eq!(rotation("responds-with-errors").code, 0);
        }

        #[test]
        fn redis_python_node_serves_without_its_key() {
            assert_violated("starts-without-key", "ROL-REFUSE", "without its key");
        }

        #[test]
        fn redis_python_existing_data_keeps_encryption_off() {
            assert_violated("stays-plain", "ENC-PLAIN", "canary-in-the-clear");
        }

        #[test]
        fn redis_python_start_rewrites_the_keyring_in_place() {
            assert_violated(
                "start-writes-in-place",
                "ROL-RESTART",
                "a crash in its start",
            );
        }

        #[test]
        fn redis_python_reencryption_rewrites_the_keyring_in_place() {
            assert_violated(
                "reencrypts-in-place",
                "ROL-RESTART",
                "a crash in its re-encryption",
            );
        }
    }
}
