//! A run stays small and keeps its verdict in a copy that has no holes and no hard links.

use std::fs;
use std::path::Path;
use std::process::Command;

use keyquake_test_support::{Scene, recorded};

fn disk_usage(dir: &Path) -> u64 {
    let output = Command::new("du").arg("-sk").arg(dir).output().unwrap();
    let text = String::from_utf8(output.stdout).unwrap();
    text.split_whitespace().next().unwrap().parse().unwrap()
}

/// Replaces a run with an expanded copy, which must be at most three times as large.
pub fn expand(run: &Path) {
    let packed = disk_usage(run);
    for path in keyquake_audit::files_below(run).unwrap() {
        let bytes = fs::read(&path).unwrap();
        let permissions = path.metadata().unwrap().permissions();
        fs::remove_file(&path).unwrap();
        fs::write(&path, bytes).unwrap();
        fs::set_permissions(&path, permissions).unwrap();
    }
    let expanded = disk_usage(run);
    assert!(expanded <= 3 * packed, "{packed} KiB became {expanded} KiB");
}

#[test]
fn packing_and_copying_change_no_result() {
    for name in [
        "cleartext-values",
        "epoch-not-synced",
        "kek-in-only-log",
        "valid-etcd",
    ] {
        let scene = Scene::new();
        let run = recorded::unpack(name, &scene.dir.path().join("runs"));
        let results = || {
            ["check", "audit"].map(|command| {
                let result = scene.run(&[command, "latest", "--json"]).json();
                assert!(result["invariants"].is_array(), "{name}: {result}");
                ["verdict", "invariants", "scanned", "cuts", "past"]
                    .map(|field| result[field].clone())
            })
        };
        let original = results();
        keyquake_audit::pack(&run).unwrap();
        expand(&run);
        assert_eq!(results(), original, "{name}");
    }
}

#[test]
fn run_that_fails_to_start_is_packed() {
    let scene = Scene::new();
    let store = r#"
        format = 1
        name = "preallocating"
        ports = ["client"]
        clients.speaks = "redis"
        start = { program = "sh", command = ["{binary}", "-c", "cd {data}; echo entry >wal; truncate -s 64M wal"] }
    "#;
    let store = scene.file("store.toml", store);
    let output = scene.run(&[
        "run", "--system", &store, "--nodes", "1", "--faults", "none",
    ]);
    assert!(output.code > 1, "{}", output.stderr);
    let run = scene.run_dir();
    expand(&run);
    let wal = keyquake_audit::SparseFile::open(&run.join("nodes/n1/wal")).unwrap();
    assert_eq!(wal.length(), 64 << 20);
}
