//! Input that `keyquake gate` rejects. `tests/fake_runner` has the tests with trials.

use keyquake_test_support::Scene;

#[test]
fn a_gate_that_asks_for_nothing_is_refused() {
    let scene = Scene::new();
    for (file, expected) in [
        ("format = 1\n", "asks for nothing"),
        ("format = 1\n[[plan]]\nfile = \"none.toml\"\n", "none.toml"),
        ("format = 1\n[gate]\nslower = 1.0\n", "above 1"),
    ] {
        scene.file("gate.toml", file);
        let said = scene.say(&["gate", "gate.toml"]);
        assert_eq!(said.code, 2, "{file}");
        assert!(said.stderr.contains(expected), "{file}: {}", said.stderr);
    }
}
