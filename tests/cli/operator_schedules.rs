//! Tests the generation of random operator schedules.

use keyquake_test_support::Scene;

#[test]
fn operator_steps_require_a_release_with_known_rules() {
    let scene = Scene::new();
    let elastickv = ["--system", "elastickv"];
    for (args, fragment) in [
        (
            [&["--faults", "kill,operator"], elastickv.as_slice()].concat(),
            "cannot generate operator steps for release `unnamed`",
        ),
        (
            [
                &["--faults", "operator", "--release", "head"],
                elastickv.as_slice(),
            ]
            .concat(),
            "cannot generate operator steps for release `head`",
        ),
        (vec!["--faults", "operator,none"], "can't be combined"),
        (
            vec!["--faults", "kill,roll"],
            "cannot be generated on its own",
        ),
    ] {
        let output = scene.run(&[vec!["plan", "--seed", "1"], args].concat());
        assert_eq!(output.code, 2);
        assert!(output.stderr.contains(fragment), "{fragment}");
    }
    // The nodes of an external store are upgraded or downgraded only to releases for which a binary was given.
    let output = scene.run(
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
    assert_eq!(output.code, 0);
    for (release, there) in [("6b", true), ("6c", true), ("6d", false), ("5d", false)] {
        let rolled = format!("release = \"{release}\"");
        assert_eq!(output.stdout.contains(&rolled), there, "{release}");
    }
}
