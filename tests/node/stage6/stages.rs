//! Per-release behavior that a plan cannot test, because the tests need crafted log entries or direct access to files.

use std::os::unix::fs::PermissionsExt as _;

use elastickv_wire::{Empty, ResyncSidecarRequest};

use crate::kit::sidecar::copy_dir;
use crate::kit::{Call, Kek, Lab, Purpose, Refused, Setup, disk, together};

const GATE: Refused =
    Refused::precondition(&["encryption: proposer is not configured on this node"]);

async fn refuses_every_mutator(setup: Setup) {
    println!("{setup:?}");
    let mut lab = Lab::started(1, setup).await;
    for call in lab.every_mutator().await {
        lab.refused(&call, &GATE).await;
    }
    assert_eq!(lab.sidecar(0), None);
    lab.restart(0);
    lab.leader().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stages_5d_and_6a_and_6f_without_flags_reject_every_mutator() {
    for release in ["5d", "6a"] {
        let all = Setup::all(release);
        let rotating = Setup {
            rotate_on_startup: true,
            ..all
        };
        together([Setup::bare(release), all, rotating].map(refuses_every_mutator)).await;
    }
    refuses_every_mutator(Setup::bare("6f")).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stage_6b_mutates_only_with_flag_kek_and_sidecar_path() {
    let setup = |combination: u8| Setup {
        enabled: combination & 1 != 0,
        kek: match combination & 2 {
            0 => Kek::None,
            _ => Kek::Own,
        },
        sidecar: combination & 4 != 0,
        ..Setup::bare("6b")
    };
    for combinations in [0..4, 4..7] {
        together(combinations.map(setup).map(refuses_every_mutator)).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stage_5d_halts_at_every_encryption_entry() {
    let payloads = [
        disk::registration(7, 1, 0),
        disk::bootstrap((7, &[7; 60]), (8, &[8; 60]), 1),
        disk::rotation(7, &[7; 60], 1),
    ];
    let halts = async |payload: Vec<u8>| {
        let mut lab = Lab::started(1, Setup::all("5d")).await;
        lab.write("before", 5).await;
        lab.cluster.kill(0);
        let index = disk::append(&lab.data_dir(0), &payload);
        for _ in 0..2 {
            lab.start(0);
            lab.halts(0, index, "FSM apply failed; halting apply").await;
        }
        assert_eq!(lab.sidecar(0), None);
    };
    together(payloads.map(halts)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stage_6a_registration_inserts_advances_or_halts() {
    let cases = [
        ("a lower epoch", WRITER, 2),
        ("the same epoch", WRITER, 3),
        ("another id on the same 16 bits", 0xdcba_0000_0000_1234, 4),
    ];
    together(cases.map(|(what, id, epoch)| registrations_on_6a(what, id, epoch))).await;
}

const WRITER: u64 = 0xabcd_0000_0000_1234;

/// Applies two valid registrations, and then one that must halt the node.
async fn registrations_on_6a(what: &str, last: u64, last_epoch: u16) {
    println!("{what}");
    let dek = 7;
    let mut lab = Lab::started(1, Setup::bare("6a")).await;
    let row = |lab: &Lab| disk::writers(&lab.data_dir(0))[&(dek, 0x1234)];
    let accepted = |last_seen| disk::Writer {
        full_node_id: WRITER,
        first_seen: 1,
        last_seen,
    };
    for epoch in [1, 3] {
        lab.cluster.kill(0);
        disk::append(&lab.data_dir(0), &disk::registration(dek, WRITER, epoch));
        lab.start(0);
        lab.leader().await;
        lab.cluster.kill(0);
        assert_eq!(row(&lab), accepted(epoch));
    }
    let entry = disk::registration(dek, last, last_epoch);
    let index = disk::append(&lab.data_dir(0), &entry);
    for _ in 0..2 {
        lab.start(0);
        lab.halts(0, index, "FSM apply failed; halting apply").await;
    }
    assert_eq!(row(&lab), accepted(3));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stage_6b_keeps_the_keys_of_the_request_on_every_node() {
    let mut lab = Lab::started(3, Setup::all("6b")).await;
    let call = lab.bootstrap_call().await;
    let done = lab.done(&call).await;
    let Call::Bootstrap(request) = &call else {
        panic!("a bootstrap");
    };
    lab.settle().await;
    for node in 0..3 {
        let sidecar = lab.keys_of(node);
        assert_eq!(sidecar.raft_applied_index, done.index);
        for (active, id, purpose, wrapped) in [
            (
                sidecar.active.storage,
                request.storage_dek_id,
                "storage",
                &request.wrapped_storage_dek,
            ),
            (
                sidecar.active.raft,
                request.raft_dek_id,
                "raft",
                &request.wrapped_raft_dek,
            ),
        ] {
            let key = &sidecar.keys[&id];
            assert_eq!((active, key.purpose.as_str()), (id, purpose));
            assert_eq!(key.wrapped(), wrapped.to_vec());
        }
        let about = std::fs::metadata(lab.sidecar_path(node)).expect("a sidecar");
        assert_eq!(about.permissions().mode() & 0o777, 0o600);
    }
    lab.rotate(Purpose::Storage).await;
    lab.settle().await;
    assert_reported_keys(&lab).await;
    lab.write("after", 10).await;
    lab.settle().await;
    lab.kill_all();
    for row in disk::values(&lab.data_dir(0)) {
        assert_eq!(row.value[0] & 6, 0, "6B encrypts nothing: {row:x?}");
    }
}

/// Asserts that each node reports the same wrapped keys that its sidecar holds.
async fn assert_reported_keys(lab: &Lab) {
    let leader = lab.leader().await;
    for node in 0..3 {
        let sidecar = lab.keys_of(node);
        let mut admin = lab.admin(node).await;
        let state = admin.get_sidecar_state(Empty {}).await;
        let state = state.expect("a state").into_inner();
        assert_eq!(state.active_storage_id, sidecar.active.storage);
        assert_eq!(state.active_raft_id, sidecar.active.raft);
        let mut reported = vec![state.wrapped_deks_by_id];
        let report = admin.get_capability(Empty {}).await;
        let report = report.expect("a report").into_inner();
        assert!(report.sidecar_present);
        assert_eq!(report.full_node_id, lab.full_node_id(node));
        if node == leader {
            let request = ResyncSidecarRequest {
                caller_full_node_id: lab.full_node_id(0),
            };
            let resync = admin.resync_sidecar(request).await;
            reported.push(resync.expect("a resync").into_inner().wrapped_deks_by_id);
        }
        for wrapped in reported {
            assert_eq!(wrapped.len(), sidecar.keys.len());
            for (id, bytes) in wrapped {
                assert_eq!(bytes.to_vec(), sidecar.keys[&id].wrapped());
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stage_6e_halts_at_an_undecryptable_entry_above_the_cutover() {
    let mut lab = Lab::started(1, Setup::all("6e")).await;
    lab.enter_phase_2().await;
    lab.write("k", 5).await;
    lab.cluster.kill(0);
    let before = lab.cluster.dir().join("before");
    copy_dir(&lab.data_dir(0), &before);
    // Try a plaintext command, and a tampered envelope that names an active key.
    let clear = [&[0x00, 0x0a, 0x08, 0x0a, 0x06][..], b"\x0a\x01k\x12\x01v"].concat();
    let key = lab.keys_of(0).active.raft.to_be_bytes();
    let garbage = [&[1, 0][..], &key, &[9; 60]].concat();
    for payload in [clear, garbage] {
        copy_dir(&before, &lab.data_dir(0));
        let index = disk::append(&lab.data_dir(0), &payload);
        for _ in 0..2 {
            lab.start(0);
            assert_eq!(lab.cluster.exit_code(0).await, Some(1));
            let log = lab.log_since_start(0);
            assert!(log.contains("ErrRaftUnwrapFailed"), "{log}");
            assert!(log.contains(&format!("entry_index={index}")), "{log}");
            let applied = disk::applied(&lab.data_dir(0));
            assert!(applied < index, "applied {applied}, halted at {index}");
        }
    }
    copy_dir(&before, &lab.data_dir(0));
    lab.start(0);
    lab.check().await;
}
