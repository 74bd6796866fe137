//! The encryption checks that a store file enables, tested on the reference store's seeded bugs. Needs `python3`.

use keyquake_test_support::{Scene, anomalies_of, require_binary, verdict_of};

const STORE: &str = include_str!("store.toml");
const PLAN: &str = include_str!("plan.toml");

/// Writes a store file and its plan, and returns the path of the plan.
fn prepare(scene: &Scene, store: &str, plan: &str) -> String {
    require_binary("python3");
    let tool = scene.file("tool.py", include_str!("tool.py"));
    scene.file("store.toml", store.replace("TOOL", &tool));
    scene.file("plan.toml", plan)
}

fn assert_finds(plan: &str, bug: &str, invariant: &str, anomaly: &str) {
    let scene = Scene::new();
    let plan = prepare(
        &scene,
        &STORE.replace("# BUG", &format!("\"--bug={bug}\",")),
        plan,
    );
    let result = scene.conclusive(&["run", "--json", "--plan", &plan]).json();
    assert!(
        anomalies_of(&result, invariant)
            .iter()
            .any(|one| one == anomaly),
        "{result}"
    );
    // Checking the run again must not need the store file's commands.
    std::fs::remove_file(scene.dir.path().join("tool.py")).expect("the tool exists");
    let again = scene.run(&["check", "latest", "--json"]).json();
    assert_eq!(verdict_of(&again, invariant), "violated");
}

#[test]
fn python_listing_reveals_a_reused_nonce() {
    assert_finds(PLAN, "nonce-counter-restarts", "ENC-NONCE", "nonce-reused");
}

mod slow {
    use super::*;

    #[test]
    fn python_store_without_bugs_is_valid() {
        let scene = Scene::new();
        let output = scene.conclusive(&["run", "--json", "--plan", &prepare(&scene, STORE, PLAN)]);
        assert_eq!(output.code, 0);
        let stats = &output.json()["stats"]["encryption"];
        assert!(stats["ciphertexts"].as_u64() > Some(100), "{stats}");
        assert_eq!(stats["not_applicable"][0], "ENC-NONCE-FORM");
    }

    #[test]
    fn python_store_leaks_a_value() {
        assert_finds(
            PLAN,
            "value-in-temporary",
            "ENC-PLAIN",
            "canary-in-the-clear",
        );
    }

    #[test]
    fn python_store_leaks_its_key() {
        assert_finds(PLAN, "kek-in-log", "ENC-KEYS-SECRET", "key-in-the-clear");
    }

    #[test]
    fn python_store_keeps_using_an_old_key() {
        // The lists must keep growing after the rotations.
        let plan = PLAN.replace("appends-per-key = 16", "appends-per-key = 1000");
        assert_finds(&plan, "lists-keep-key", "ENC-ROTATE", "old-key-used");
    }

    #[test]
    fn python_store_cannot_read_old_data() {
        assert_finds(PLAN, "old-keys-evicted", "DUR", "unreadable");
    }

    #[test]
    fn python_listing_that_fails_or_hangs_is_inconclusive() {
        for (script, reason) in [
            ("echo no such table >&2; exit 1", "no such table"),
            ("sleep 600", "timed out"),
        ] {
            let scene = Scene::new();
            let store = STORE.replace(
                "envelopes = [",
                &format!("envelopes = [\"sh\", \"-c\", \"{script}\", "),
            );
            let result = scene
                .run(&["run", "--json", "--plan", &prepare(&scene, &store, PLAN)])
                .json();
            for id in ["ENC-NONCE", "ENC-ROTATE"] {
                assert_eq!(verdict_of(&result, id), "inconclusive");
            }
            assert!(result.to_string().contains(reason), "{result}");
        }
    }
}
