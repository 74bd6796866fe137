//! `keyquake crash-points`, which crashes a node at each of its disk operations.

use keyquake_test_support::{CommandOutput, Scene, leftovers, signal};
use std::io::{BufRead, BufReader};
use std::process::Stdio;

mod slow {
    use super::*;

    #[test]
    fn crashes_a_starting_node_at_each_step_until_interrupted() {
        let scene = Scene::new();
        let mut child = scene
            .keyquake(&["crash-points", "start", "--by", "kill"])
            .args(["--parallel", "2"])
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .expect("keyquake starts");
        let mut lines = BufReader::new(child.stderr.take().expect("its stderr is a pipe")).lines();
        let tried = lines.find(|line| line.as_ref().is_ok_and(|line| line.contains(" kill ")));
        signal(&child, "-INT");
        let rest = std::thread::spawn(move || lines.map_while(Result::ok).collect::<Vec<_>>());
        let output = CommandOutput::of(child.wait_with_output().expect("keyquake exits"));
        let rest = rest.join().expect("its last lines");
        let tried = tried.expect("a crash").expect("a line");
        assert!(tried.contains(" valid "), "{tried}");
        // Some crash points were not tested, so the result is inconclusive.
        assert_eq!(output.code, 3, "{}{rest:?}", output.stdout);
        let row = output.stdout.lines().find(|line| line.contains("| kill |"));
        let row = row.expect("a row of the table");
        assert!(row.contains("n1 was restarted"), "{row}");
        assert!(output.stdout.contains(" not run\n"), "{}", output.stdout);
        assert_eq!(leftovers(scene.dir.path()), [] as [String; 0]);
    }
}
