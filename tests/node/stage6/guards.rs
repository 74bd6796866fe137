//! A node that refuses to start logs one line with the reason and the relevant flag, changes nothing, and consumes no
//! epoch. The plans in `docs/plans/rollout` also cover each guard.

use std::fs;
use std::process::Command;

use keyquake_audit::Contents;
use serde_json::Value;

use crate::kit::{Kek, Lab, Setup, together};

const SIDECAR: &str = "--encryptionSidecarPath";

/// Returns a stopped single-node cluster that has been restarted once and has been through every encryption phase that
/// its release supports.
async fn stopped(setup: Setup) -> Lab {
    let mut lab = Lab::snapshotting(1, setup).await;
    lab.write("clear", 3).await;
    let mut last = lab.bootstrap().await.index;
    if setup.registers_epoch() {
        last = lab.enable(crate::kit::Purpose::Storage).await.index;
    }
    if setup.release >= "6e" {
        last = lab.enable(crate::kit::Purpose::Raft).await.index;
    }
    lab.write("written", 120).await;
    let cut = move |s: &elastickv_wire::RaftAdminStatusResponse| s.last_snapshot_index > last;
    lab.cluster.until(0, "snapshot", cut).await;
    lab.restart(0);
    lab.settle().await;
    lab.cluster.kill(0);
    lab
}

async fn refuses(release: &'static str) {
    let all = Setup::all(release);
    let (enabled, kek) = (false, Kek::None);
    let mut lab = stopped(all).await;
    let intact = fs::read(lab.sidecar_path(0)).expect("a sidecar");
    let no_flag = ("ErrSidecarPresentWithoutFlag", "--encryption-enabled");
    let no_kek = ("ErrKEKRequiredWithFlag", "--kekFile");
    let foreign = Setup {
        kek: Kek::Other,
        ..all
    };
    for (setup, (error, flag)) in [
        (Setup { enabled, ..all }, no_flag),
        (
            Setup {
                enabled,
                kek,
                ..all
            },
            no_flag,
        ),
        (Setup { kek, ..all }, no_kek),
        (foreign, ("ErrKEKMismatch", "--kekFile")),
    ] {
        lab.setups.insert(0, setup);
        lab.refuses_to_start(0, error, flag).await;
    }
    // The missing KEK is reported even if the sidecar is unreadable.
    fs::write(lab.sidecar_path(0), &intact[..40]).expect("a sidecar");
    lab.setups.insert(0, Setup { kek, ..all });
    lab.refuses_to_start(0, no_kek.0, no_kek.1).await;
    lab.setups.insert(0, all);
    lab.refuses_to_start(0, "parse sidecar", SIDECAR).await;
    fs::write(lab.sidecar_path(0), &intact).expect("a sidecar");

    for (error, edit) in edits(&lab, release) {
        lab.edit_sidecar(0, edit);
        lab.refuses_to_start(0, error, SIDECAR).await;
        fs::write(lab.sidecar_path(0), &intact).expect("a sidecar");
    }
    let library = build_failing_dir_fsync(&lab);
    lab.cluster.env.push(("LD_PRELOAD".to_owned(), library));
    lab.refuses_to_start(0, "ErrUnsupportedFilesystem", SIDECAR)
        .await;
    lab.cluster.env.retain(|(name, _)| name != "LD_PRELOAD");
    let redis = lab.cluster.redis_url(0).replace("redis://", "");
    for address in [lab.cluster.grpc(0), redis] {
        let _taken = std::net::TcpListener::bind(&address).expect("a port");
        lab.refuses_to_start(0, "failed to listen on", "ddress")
            .await;
    }

    let epoch = lab.keys_of(0).storage_epoch();
    lab.start(0);
    lab.settle().await;
    let own = u16::from(all.registers_epoch());
    assert_eq!(lab.keys_of(0).storage_epoch(), epoch + own);
    lab.check().await;
}

type Edit = Box<dyn FnOnce(&mut Value)>;

/// Returns the sidecar edits that the release must detect, each with the expected error name.
fn edits(lab: &Lab, release: &str) -> Vec<(&'static str, Edit)> {
    let epoch = |purpose: &'static str, epoch: u16| -> Edit {
        Box::new(move |sidecar| {
            let id = sidecar["active"][purpose].to_string();
            sidecar["keys"][id]["local_epoch"] = epoch.into();
        })
    };
    let mut edits = vec![("ErrLocalEpochExhausted", epoch("storage", u16::MAX))];
    if release >= "6d" {
        edits.push(("ErrLocalEpochRollback", epoch("storage", 0)));
    }
    if release >= "6e" {
        edits.push(("ErrLocalEpochExhausted", epoch("raft", u16::MAX)));
        edits.push(("ErrLocalEpochRollback", epoch("raft", 0)));
        let cutover = lab.keys_of(0).raft_envelope_cutover_index;
        edits.extend([cutover + 1, cutover - 1, 0].map(|wrong| {
            let edit: Edit = Box::new(move |sidecar| {
                sidecar["raft_envelope_cutover_index"] = wrong.into();
            });
            ("ErrEnvelopeCutoverDivergence", edit)
        }));
    }
    edits
}

/// Builds a preload library that makes `fsync` fail on directories, as it does on some file systems. Returns its
/// path.
fn build_failing_dir_fsync(lab: &Lab) -> String {
    const SOURCE: &str = r"
        #include <errno.h>
        #include <sys/stat.h>
        #include <sys/syscall.h>
        #include <unistd.h>
        int fsync(int fd) {
            struct stat about;
            if (fstat(fd, &about) == 0 && S_ISDIR(about.st_mode)) { errno = EINVAL; return -1; }
            return syscall(SYS_fsync, fd);
        }";
    let [source, library] = ["nosync.c", "nosync.so"].map(|name| lab.cluster.dir().join(name));
    fs::write(&source, SOURCE).expect("a source");
    let built = Command::new("cc")
        .args(["-shared", "-fPIC", "-D_GNU_SOURCE", "-o"])
        .args([&library, &source])
        .status();
    assert!(built.expect("a C compiler").success());
    library.display().to_string()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_refused_start_names_its_flag_and_changes_nothing() {
    together(["6c", "6d", "6e", "6f"].map(refuses)).await;
    // This guard also applies when there is no sidecar.
    let keyless = Setup {
        kek: Kek::None,
        ..Setup::all("6f")
    };
    let mut lab = Lab::new(&[keyless]);
    lab.refuses_to_start(0, "ErrKEKRequiredWithFlag", "--kekFile")
        .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn guards_run_before_the_state_is_loaded_from_a_snapshot() {
    let all = Setup::all("6d");
    let mut lab = stopped(all).await;
    lab.start(0);
    lab.settle().await;
    // Large values that are overwritten make the journal much larger than the snapshot.
    for _ in 0..30 {
        lab.cluster
            .put(0, "large", &"x".repeat(1 << 16))
            .await
            .expect("a write");
    }
    for _ in 0..150 {
        lab.cluster.put(0, "large", "x").await.expect("a write");
    }
    lab.write("latest", 3).await;
    lab.cluster.kill(0);
    let contents = |lab: &Lab| Contents::of(&lab.data_dir(0)).expect("a readable disk");
    let before = contents(&lab);

    let intact = fs::read(lab.sidecar_path(0)).expect("a sidecar");
    // The rollback guard needs the writer registry, which a single node can only read from its snapshot.
    for (error, edit) in edits(&lab, all.release) {
        lab.edit_sidecar(0, edit);
        lab.refuses_to_start(0, error, SIDECAR).await;
        fs::write(lab.sidecar_path(0), &intact).expect("a sidecar");
    }
    assert_eq!(contents(&lab).changed_since(&before), None);

    lab.start(0);
    lab.settle().await;
    let log = lab.log_since_start(0);
    assert!(log.contains("loading the state from its snapshot"), "{log}");
    lab.check().await;
}
