//! The store without seeded bugs passes, and a run writes the files that the manual lists.

use keyquake_test_support::{Scene, leftovers, verdict_of};

#[test]
fn the_default_run_is_valid_and_writes_all_files() {
    let scene = Scene::new();
    let output = scene.conclusive(&["run", "--seed", "3", "--time", "12s", "--json"]);
    assert_eq!(output.code, 0);
    let result = output.json();
    assert_eq!(result["verdict"], "valid");
    // The invariant ERR is not listed, because it is checked only if an operation failed with a definite error.
    for id in [
        "LIN",
        "SSER",
        "DUR",
        "AVAIL",
        "SELF-HISTORY",
        "SELF-NONEMPTY",
        "ROL-RESTART",
    ] {
        assert_eq!(verdict_of(&result, id), "valid", "{id}");
    }
    let run_dir = scene.run_dir();
    for file in [
        "plan.toml",
        "history.kqh",
        "run.json",
        "verdict.json",
        "junit.xml",
        "report.html",
        "logs/n1.log",
    ] {
        let size = std::fs::metadata(run_dir.join(file))
            .unwrap_or_else(|_| panic!("{file} is missing"))
            .len();
        assert!(size > 0, "{file} is empty");
    }
    assert_eq!(leftovers(scene.dir.path()), [] as [String; 0]);
    let journals = std::fs::read_dir(scene.dir.path().join("runs/.journal"))
        .expect("the journal directory")
        .count();
    assert_eq!(journals, 0, "a clean exit must leave no heal journal");
}

#[test]
fn a_saved_plan_runs_again() {
    let scene = Scene::new();
    let plan = scene.run(&["plan", "--seed", "5", "--time", "8s"]);
    assert_eq!(plan.code, 0);
    let again = scene.run(&["plan", "--seed", "5", "--time", "8s"]);
    assert_eq!(
        plan.stdout, again.stdout,
        "a seed must always generate the same plan"
    );
    let file = scene.file("plan.toml", &plan.stdout);
    let output = scene.conclusive(&["run", "--plan", &file]);
    assert_eq!(output.code, 0);
    let executed =
        std::fs::read_to_string(scene.run_dir().join("plan.toml")).expect("the plan as executed");
    assert_eq!(executed, plan.stdout);
}

/// A plan that flips a bit in the Raft log's journal, in a field that no checksum covers.
const WRONG_BIT: &str = r#"
format = 1
seed = 11
time = "5s"
faults = [
    { at = "3s", for = "500ms", fault = "bit-flip", target = "leader", file = "wal/*.jnl", draw = 92 },
]

[cluster]
system = "reference"
nodes = 3
network = "auto"
release = "6f"
encryption = "off"
snapshot-every = 100

[[workloads]]
name = "register"
rate = 150.0
"#;

#[test]
fn a_transient_bit_flip_does_not_persist_on_the_fuse_disk() {
    let scene = Scene::new();
    let plan = scene.file("plan.toml", WRONG_BIT);
    let output = scene.conclusive(&["run", "--plan", &plan]);
    assert_eq!(output.code, 0, "{}", output.stdout);
}

mod slow {
    use super::*;

    #[test]
    fn every_protocol_target_and_release_works() {
        let scene = Scene::new();
        for shape in [
            "--workload register --protocol grpc --target leader --release 6a",
            "--workload register --cas --target each --release n1=5d,n2=6b,n3=6f",
            "--network loopback --faults kill --nodes 5",
        ] {
            let command = format!("run --seed 1 --time 6s {shape}");
            let args: Vec<&str> = command.split(' ').collect();
            assert_eq!(scene.conclusive(&args).code, 0, "{shape}");
        }
    }
}
