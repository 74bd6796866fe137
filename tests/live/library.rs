//! The library: concurrent runs in one process.

use keyquake::{ImageSource, NetworkKind, Plan, RunOptions};
use keyquake_judge::Verdict;
use keyquake_test_support::plans::{REFERENCE, registers};
use keyquake_test_support::{ATTEMPTS, Scene, binary, leftovers, retry};
use std::process::Command;

#[test]
fn concurrent_runs_have_separate_networks() {
    let scene = Scene::new();
    let mut options = RunOptions::new(scene.dir.path().join("runs"));
    options
        .programs
        .add(None, ImageSource::Program(binary().into()));
    // Use a partition only as root, because an unprivileged process can create namespaces only while it is
    // single-threaded.
    let fault = if nix::unistd::geteuid().is_root() {
        options.network = NetworkKind::Namespace;
        "partition-one"
    } else {
        "kill"
    };
    let fault =
        format!("{{ at = \"2s\", for = \"1s\", fault = \"{fault}\", target = \"leader\" }}");
    let plan = Plan::parse(&registers("6s", &fault, REFERENCE)).expect("a plan");
    let runs = retry(ATTEMPTS, || {
        let runs = std::thread::scope(|scope| {
            let run = || scope.spawn(|| keyquake::run(&plan, &options));
            [run(), run()].map(|thread| thread.join().expect("no panic").expect("a verdict"))
        });
        for run in &runs {
            assert_ne!(
                run.judgement.verdict,
                Verdict::Violated,
                "{}",
                run.judgement
            );
        }
        if runs
            .iter()
            .any(|run| run.judgement.verdict == Verdict::Inconclusive)
        {
            return Err("inconclusive".to_owned());
        }
        Ok(runs)
    });
    for run in &runs {
        assert_eq!(run.judgement.verdict, Verdict::Valid, "{}", run.judgement);
        let written = |file: &str| {
            let about = std::fs::metadata(run.folder.path().join(file)).expect(file);
            about.modified().expect("a time")
        };
        // Writing certificates can be slow, so the verdict must be stored first.
        assert!(written("verdict.json") <= written("certificates/LIN.json"));
    }
    assert_ne!(runs[0].folder, runs[1].folder);
    assert_eq!(leftovers(scene.dir.path()), [] as [String; 0]);
}

/// `examples/run.rs` is also the example in the crate's documentation. `tests/live.sh` builds it.
#[test]
fn the_example_program_is_valid() {
    let scene = Scene::new();
    let output = scene.conclusive_with(|| {
        let mut command = Command::new(binary().with_file_name("examples/run"));
        command.env("TMPDIR", scene.dir.path());
        command
    });
    assert_eq!(output.code, 0);
}
