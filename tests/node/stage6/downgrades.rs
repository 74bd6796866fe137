//! Rollbacks in which a release without startup guards runs on a disk that has been through a cutover. Nothing prevents
//! such a rollback, so it must cause missing keys or errors rather than wrong values.

use crate::kit::{Lab, Setup, together};

/// Returns the number of written keys that are missing or fail to read on a rolled-back leader. Panics if a read
/// returns a value that was not written.
async fn visible_harm(lab: &Lab, node: usize) -> usize {
    let mut harm = 0;
    for (key, value) in &lab.written {
        match lab.cluster.get(node, key).await {
            Ok(Some(read)) => assert_eq!(
                &read, value,
                "{key} reads as a value that was never written"
            ),
            Ok(None) => harm += 1,
            Err(status) => {
                println!("{key}: {status}");
                harm += 1;
            }
        }
    }
    harm
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rollback_in_phase_1_is_visible_in_reads() {
    together(["5d", "6a", "6b"].map(roll_back_in_phase_1)).await;
}

async fn roll_back_in_phase_1(release: &'static str) {
    let mut lab = Lab::started(1, Setup::all("6f")).await;
    lab.write("clear", 5).await;
    lab.enter_phase_1().await;
    lab.settle().await;
    lab.write("sealed", 5).await;
    lab.restart_as(0, Setup::bare(release));
    // The node may halt while it replays an encryption entry, which is also an acceptable, visible failure.
    let up = lab.leads_or_exits(0).await;
    let harm = if up {
        visible_harm(&lab, 0).await
    } else {
        usize::from(lab.log_since_start(0).contains("halt"))
    };
    println!("{release}: up {up}, harm {harm}");
    assert!(harm > 0, "{release} shows no damage on encrypted values");
    if release == "5d" && up {
        let read = lab.cluster.get(0, "sealed-0").await;
        assert_eq!(read.expect("a response"), None, "5D reads a tombstone");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rollback_in_phase_2_is_visible() {
    for pair in [&["5d", "6a"][..], &["6b", "6c"], &["6d"]] {
        together(pair.iter().map(|release| roll_back_in_phase_2(release))).await;
    }
}

async fn roll_back_in_phase_2(release: &'static str) {
    let mut lab = Lab::started(3, Setup::all("6f")).await;
    lab.enter_phase_2().await;
    lab.write("sealed", 5).await;
    lab.settle().await;
    lab.lead(0).await;
    lab.restart_as(2, Setup::all(release));
    lab.write("more", 5).await;
    let code = lab.cluster.exit_code(2).await;
    let log = lab.log_since_start(2);
    assert!(code.is_some_and(|code| code != 0), "{release}: {code:?}");
    let lines: Vec<_> = log.lines().filter(|l| l.contains("ERROR")).collect();
    println!("{release}: {lines:?}");
    assert!(
        !lines.is_empty(),
        "{release} exited without logging an error: {log}"
    );
    // The old release must not have damaged the disk, so upgrading again must work.
    lab.restart_as(2, Setup::all("6f"));
    lab.settle().await;
    lab.check_on(2).await;
}
