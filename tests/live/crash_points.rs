//! `keyquake crash-points`, which crashes a node at each of its disk operations.

use keyquake_test_support::{CommandOutput, Scene, leftovers, signal};
use std::io::{BufRead, BufReader};
use std::process::Stdio;

/// Interrupts the command after its first crash. Returns its output, and the progress line of that crash.
fn until_first_crash(scene: &Scene, args: &[&str]) -> (CommandOutput, String) {
    let mut child = scene
        .keyquake(&["crash-points", "start", "--by", "kill", "--parallel", "2"])
        .args(args)
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("keyquake starts");
    let mut lines = BufReader::new(child.stderr.take().expect("its stderr is a pipe")).lines();
    let tried = lines.find(|line| line.as_ref().is_ok_and(|line| line.contains(" kill ")));
    signal(&child, "-INT");
    let rest = std::thread::spawn(move || lines.map_while(Result::ok).collect::<Vec<_>>());
    let output = CommandOutput::of(child.wait_with_output().expect("keyquake exits"));
    println!("{:?}", rest.join().expect("its last lines"));
    (output, tried.expect("a crash").expect("a line"))
}

fn first_row(output: &CommandOutput) -> &str {
    let row = output.stdout.lines().find(|line| line.contains("| kill |"));
    row.expect("a row of the table")
}

mod slow {
    use super::*;

    #[test]
    fn a_violated_point_quotes_its_violation() {
        let scene = Scene::new();
        let plan = "format = 1\nseed = 1\ntime = '5s'\nworkloads = [{ name = 'register' }]\n\
                    cluster = { system = 'reference', nodes = 3, bugs = ['epoch-restarts'] }";
        let (output, _) = until_first_crash(&scene, &["--plan", &scene.file("plan.toml", plan)]);
        assert_eq!(output.code, 1);
        let row = first_row(&output);
        assert!(
            row.contains("ENC-") && !row.contains("was restarted"),
            "{row}"
        );
    }

    #[test]
    fn crashes_a_starting_node_at_each_step_until_interrupted() {
        let scene = Scene::new();
        let (output, tried) = until_first_crash(&scene, &[]);
        assert!(tried.contains(" valid "), "{tried}");
        // Some crash points were not tested, so the result is inconclusive.
        assert_eq!(output.code, 3, "{}", output.stdout);
        let row = first_row(&output);
        assert!(row.contains("n1 was restarted"), "{row}");
        assert!(output.stdout.contains(" not run\n"), "{}", output.stdout);
        assert_eq!(leftovers(scene.dir.path()), [] as [String; 0]);
    }
}
