//! Impossible steps are refused before a run begins. The outcomes of steps are tested by the target `live-plans`.

use keyquake_test_support::Scene;

const PLAN: &str = r#"
format = 1
seed = 1
time = "9s"
faults = [
  { at = "1s", fault = "member", change = "add-learner", target = "n4" },
  { at = "4s", fault = "roll", target = "n2", flag = "on", kek = "own", sidecar = "on" },
]
[cluster]
system = "reference"
nodes = 3
spares = 1
release = "6a"
[[workloads]]
name = "register"
"#;

#[test]
fn impossible_steps_are_refused_before_anything_is_begun() {
    let scene = Scene::new();
    let flags = r#"flag = "on", kek = "own", sidecar = "on""#;
    for (from, to, piece) in [
        ("spares = 1", "", "there is no n4"),
        ("spares = 1", "collide = true", "add `spares = 1`"),
        ("spares = 1", "spares = 7", "more than the 9"),
        // Releases before 6B ignore the flags of encryption, so a plan has to name each one.
        (flags, "encryption = \"on\"", "or name the flags one by one"),
    ] {
        let file = scene.file("wrong.toml", PLAN.replace(from, to));
        let said = scene.say(&["run", "--plan", &file]);
        assert_eq!(said.code, 2);
        assert!(said.stderr.contains(piece), "{piece}");
    }
}
