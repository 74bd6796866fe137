//! Runs that repeat recorded progress, end at a finding, or are canceled at a deadline.

use std::time::{Duration, Instant};

use keyquake::{ImageSource, Plan, RunErrorKind, RunOptions};
use keyquake_test_support::{Scene, binary, leftovers};

fn options(scene: &Scene) -> RunOptions {
    let mut options = RunOptions::new(scene.dir.path().join("runs"));
    options
        .programs
        .add(None, ImageSource::Program(binary().into()));
    options
}

fn plan(top: &str, cluster: &str) -> Plan {
    let text = format!(
        "format = 1\nseed = 1\nworkloads = [{{ name = 'register', rate = 100.0 }}]\n{top}\n\
         [cluster]\nsystem = 'reference'\nnodes = 3\n{cluster}"
    );
    Plan::parse(&text).expect("a plan")
}

#[test]
fn faults_meet_the_progress_of_a_faster_and_a_slower_host() {
    // The workload sends about 50 writes per second.
    let top = "time = '12s'\nfaults = [
        { at = '0.5s', for = '0.1s', fault = 'pause', target = 'follower', progress = { writes = 150, snapshots = 1, leader = 'n3', node = 'n2' } },
        { at = '10s', for = '0.1s', fault = 'pause', target = 'n1', progress = { writes = 200 } },
    ]";
    let scene = Scene::new();
    let run =
        keyquake::run(&plan(top, "snapshot-every = 100"), &options(&scene)).expect("a verdict");
    let faults = run.info.progress.expect("progress").faults;
    let [first, second] = [0, 1].map(|at| faults[at].writes.expect("a count"));
    assert!(first >= 150 && faults[0].snapshots >= Some(1), "{faults:?}");
    assert!((40..150).contains(&(second - first)), "{faults:?}");
    assert_eq!((faults[0].leader, faults[0].node), (Some(2), Some(1)));
}

#[test]
fn run_ends_once_its_history_shows_the_finding() {
    const STALE_READ: &str = "F-9ma1";
    let scene = Scene::new();
    let mut options = options(&scene);
    options.stop = options.stop.at_finding(STALE_READ);
    let run =
        keyquake::run(&plan("time = '3m'", "bugs = ['stale-read']"), &options).expect("a verdict");
    assert_eq!(
        run.info.ended_early,
        Some(format!("{STALE_READ} was reproduced"))
    );
    let mut names = run.judgement.causes.iter().flat_map(|cause| &cause.name);
    assert!(names.any(|name| name.id == STALE_READ));
    assert!(!options.stop.is_stopped());
}

#[test]
fn deadline_during_a_fault_leaves_nothing_behind() {
    let top = "time = '3m'\nfaults = [{ at = '0.1s', for = '2m', fault = 'pause', target = 'n1' }]";
    let scene = Scene::new();
    let mut options = options(&scene);
    options.stop = options
        .stop
        .with_deadline(Instant::now() + Duration::from_secs(6));
    let error = keyquake::run(&plan(top, "encryption = 'raft'"), &options)
        .err()
        .expect("no verdict");
    assert_eq!(error.kind, RunErrorKind::Stopped, "{error}");
    assert_eq!(leftovers(scene.dir.path()), [] as [String; 0]);
}
