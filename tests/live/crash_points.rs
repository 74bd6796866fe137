//! `keyquake crash-points`: a node crashes at each step that it takes on its disk.

use keyquake_test_support::{CommandOutput, Scene, leftovers, signal};
use std::io::{BufRead, BufReader};
use std::process::Stdio;

mod slow {
    use super::*;

    #[test]
    fn a_node_that_starts_crashes_at_its_steps_until_it_is_interrupted() {
        let scene = Scene::new();
        let mut child = scene
            .keyquake(&["crash-points", "start", "--by", "kill"])
            .args(["--side-by-side", "2"])
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .expect("keyquake starts");
        let mut lines = BufReader::new(child.stderr.take().expect("its stderr is a pipe")).lines();
        let tried = lines.find(|line| line.as_ref().is_ok_and(|line| line.contains(" kill ")));
        signal(&child, "-INT");
        let rest = std::thread::spawn(move || lines.map_while(Result::ok).collect::<Vec<_>>());
        let said = CommandOutput::of(child.wait_with_output().expect("it ends"));
        let rest = rest.join().expect("its last lines");
        let tried = tried.expect("a crash").expect("a line");
        assert!(tried.contains(" valid "), "{tried}");
        // Not all steps were tried, so this is no pass.
        assert_eq!(said.code, 3, "{}{rest:?}", said.stdout);
        let row = said.stdout.lines().find(|line| line.contains("| kill |"));
        let row = row.expect("a row of the table");
        assert!(row.contains("n1 was started again"), "{row}");
        assert!(said.stdout.contains(" were not tried"), "{}", said.stdout);
        assert_eq!(leftovers(scene.dir.path()), [] as [String; 0]);
    }
}
