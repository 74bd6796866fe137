//! Generating random operator schedules.

use keyquake_test_support::Scene;

#[test]
fn an_operator_is_refused_for_releases_without_known_rules() {
    let scene = Scene::new();
    let elastickv = ["--system", "elastickv"];
    for (words, piece) in [
        (
            [&["--faults", "kill,operator"], elastickv.as_slice()].concat(),
            "can't be drawn for release `unnamed`",
        ),
        (
            [
                &["--faults", "operator", "--release", "head"],
                elastickv.as_slice(),
            ]
            .concat(),
            "can't be drawn for release `head`",
        ),
        (vec!["--faults", "operator,none"], "can't be combined"),
        (vec!["--faults", "kill,roll"], "can't be drawn by itself"),
    ] {
        let said = scene.say(&[vec!["plan", "--seed", "1"], words].concat());
        assert_eq!(said.code, 2);
        assert!(said.stderr.contains(piece), "{piece}");
    }
    // Nodes of another store are rolled only to releases that have a program.
    let said = scene.say(
        &[
            &[
                "plan", "--seed", "1", "--time", "120s", "--faults", "operator",
            ],
            elastickv.as_slice(),
            &[
                "--release",
                "6a",
                "--binary",
                "6b=./b",
                "--binary",
                "6c=./c",
            ],
        ]
        .concat(),
    );
    assert_eq!(said.code, 0);
    for (release, there) in [("6b", true), ("6c", true), ("6d", false), ("5d", false)] {
        let rolled = format!("release = \"{release}\"");
        assert_eq!(said.stdout.contains(&rolled), there, "{release}");
    }
}
