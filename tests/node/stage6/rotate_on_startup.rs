//! The properties of `--encryption-rotate-on-startup` that a plan cannot express. A leader rotates the keys before it
//! serves requests, and no node waits forever for a leader. `docs/plans/rollout/rotate-on-startup-by-all.toml` covers
//! the other properties.

use crate::kit::{Lab, Setup, together};

const ROTATING: Setup = Setup {
    rotate_on_startup: true,
    ..Setup::all("6f")
};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_rotates_once_before_it_serves() {
    let mut lab = Lab::started(1, Setup::all("6f")).await;
    lab.enter_phase_2().await;
    lab.write("first", 5).await;
    lab.settle().await;
    for life in 1..=2 {
        let before = lab.keys_of(0);
        lab.restart_as(0, ROTATING);
        // The node accepts clients only after it has rotated both keys.
        let _redis = lab.cluster.redis(0).await;
        let now = lab.keys_of(0);
        assert_ne!(now.active.storage, before.active.storage);
        assert_ne!(now.active.raft, before.active.raft);
        lab.settle().await;
        lab.write(&format!("life-{life}"), 5).await;
        assert_eq!(
            lab.keys_of(0).keys.len(),
            2 + 2 * life,
            "each start rotates both keys once"
        );
        lab.check().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_without_a_majority_starts_and_the_first_leader_rotates() {
    let mut lab = Lab::started(3, Setup::all("6f")).await;
    lab.enter_phase_1().await;
    lab.settle().await;
    lab.kill_all();
    lab.setups.values_mut().for_each(|setup| *setup = ROTATING);
    lab.start(0);
    lab.cluster
        .until(0, "a status without a leader", |s| s.state != 3)
        .await;
    lab.start_all();
    crate::kit::wait("a rotation by the first leader", async || {
        let keys = lab.keys_of(0).keys.len();
        (keys > 2).then_some(()).ok_or("no new key".to_owned())
    })
    .await;
    lab.settle().await;
    lab.write("whole", 5).await;
    lab.check_everywhere().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_earlier_release_ignores_the_request() {
    let ignores = async |release| {
        let setup = Setup::all(release);
        let mut lab = Lab::started(1, setup).await;
        lab.bootstrap().await;
        lab.settle().await;
        let rotate_on_startup = true;
        lab.restart_as(
            0,
            Setup {
                rotate_on_startup,
                ..setup
            },
        );
        lab.settle().await;
        lab.write("later", 5).await;
        assert_eq!(lab.keys_of(0).keys.len(), 2, "{release} rotated");
    };
    together(["6b", "6e"].map(ignores)).await;
}
