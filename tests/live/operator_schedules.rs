//! Random operator schedules. They are generated from a seed and executed, and each step is checked against its
//! expected outcome.

use keyquake_test_support::{Scene, leftovers, verdict_of};

const SCHEDULE: [&str; 8] = [
    "--seed",
    "2",
    "--time",
    "12s",
    "--faults",
    "kill,operator",
    "--encryption",
    "keys",
];

mod slow {
    use super::*;

    #[test]
    fn a_short_generated_schedule_is_valid() {
        let scene = Scene::new();
        let words = |before: &[&'static str]| [before, SCHEDULE.as_slice()].concat();
        let drawn = scene.conclusive(&words(&["plan"]));
        assert_eq!(drawn.code, 0);
        assert_eq!(scene.conclusive(&words(&["plan"])).stdout, drawn.stdout);
        for piece in [
            "spares = 1",
            "fault = \"admin\"",
            "fault = \"roll\"",
            "fault = \"kill\"",
        ] {
            assert!(drawn.stdout.contains(piece), "{piece}");
        }
        let said = scene.conclusive(&words(&["run", "--json"]));
        assert_eq!(said.code, 0);
        let judgement = said.json();
        for id in ["LIN", "DUR", "AVAIL", "ROL-RESTART", "SELF-NONEMPTY"] {
            assert_eq!(verdict_of(&judgement, id), "valid", "{id}");
        }
        let plan = std::fs::read_to_string(scene.run_folder().join("plan.toml")).expect("a plan");
        let faults = |text: &str| text.matches("[[faults]]").count();
        assert_eq!(faults(&plan), faults(&drawn.stdout));
        assert_eq!(leftovers(scene.dir.path()), [] as [String; 0]);
    }
}
