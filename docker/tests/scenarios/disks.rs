//! Nodes on dedicated disks, which a helper container mounts.

use std::fs;

use keyquake_cluster::{DiskKind, Loss};
use keyquake_docker::{Engine, EngineLimits};

use crate::parts::SYNC;
use crate::stage::{Fixture, block_on};

pub const SMALL: DiskKind = DiskKind {
    bytes: Some(4 << 20),
    has_power: false,
};
const POWERED: DiskKind = DiskKind {
    bytes: None,
    has_power: true,
};

pub fn on_disk() {
    block_on(async {
        let fixture = Fixture::on_disks(1, "idle", SMALL).await;
        fixture.start(0).await;
        assert!(fixture.cluster.disk(0).unwrap().is_used());
        assert!(fixture.path("disks/n1/data/notes").is_file());
        fixture.end().await;
    });
}

/// Linux does not forward `sync` and `syncfs` to the disk, so the launcher has to intercept them.
pub fn power_loss() {
    block_on(async {
        let fixture = Fixture::on_disks(1, "idle", POWERED).await;
        let (cluster, mut kept) = (&fixture.cluster, 0);
        for (call, is_kept) in [
            ("none", false),
            ("sync", true),
            ("syncfs", true),
            ("syncfs-of-root", false),
        ] {
            let mut spec = cluster.spec(0).await.unwrap();
            spec.launch.env.retain(|(name, _)| name != SYNC);
            spec.launch.env.push((SYNC.into(), call.into()));
            let before = fixture.log(0).matches(" out up").count();
            cluster.restart(0, spec).await.unwrap();
            fixture.up_again(0, before).await;
            assert_eq!(fixture.starts(0), kept + 1, "{call}");
            cluster.kill(0).await.unwrap();
            cluster.cut_power(0, Loss::Unsynced).await.unwrap();
            kept += usize::from(is_kept);
            assert_eq!(fixture.starts(0), kept, "{call}");
        }
        fixture.end().await;
    });
}

pub fn unprivileged() {
    block_on(async {
        let fixture = Fixture::on_disks(1, "idle", POWERED).await;
        fixture.start(0).await;
        let pid = fixture.cluster.status(0).pid().unwrap();
        let status = fs::read_to_string(format!("/proc/{pid}/status")).unwrap();
        let bounding = status
            .lines()
            .find_map(|line| line.strip_prefix("CapBnd:\t"));
        let bounding = u64::from_str_radix(bounding.unwrap(), 16).unwrap();
        // NET_ADMIN, SYS_PTRACE and SYS_ADMIN.
        assert_eq!(bounding & (1 << 12 | 1 << 19 | 1 << 21), 0);
        // The node sees the run directory, so no socket in it may lead to the helper.
        let sockets = fs::read_dir(fixture.path("agents")).unwrap();
        let sockets = Vec::from_iter(sockets.map(|entry| entry.unwrap().file_name()));
        assert_eq!(sockets, ["n1.sock"]);
        fixture.end().await;
    });
}

pub fn missing_program() {
    block_on(async {
        let fixture = Fixture::on_disks(1, "idle", POWERED).await;
        let mut spec = fixture.cluster.spec(0).await.unwrap();
        spec.launch.beside = vec![vec!["sidekick".into()]];
        let error = fixture
            .cluster
            .restart(0, spec.clone())
            .await
            .unwrap_err()
            .to_string();
        assert!(
            error.contains("sidekick") && error.contains("No such file"),
            "{error}"
        );
        // A name without a slash is looked up in the image's `PATH`.
        spec.launch.beside = vec![vec!["keyquake".into()]];
        fixture.cluster.restart(0, spec).await.unwrap();
        fixture.end().await;
    });
}

pub fn no_limits() {
    let limits = Engine::with(async |engine| engine.limits().await);
    assert_eq!(limits.unwrap(), EngineLimits::default());
}
