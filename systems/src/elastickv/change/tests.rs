//! Tests of command-line changes and of what a node reports about itself.

use std::path::{Path, PathBuf};

use keyquake_cluster::NetworkKind;

use super::*;
use crate::elastickv::launch::prepare;
use crate::system::SystemOptions;

fn nodes(name: SystemName, options: SystemOptions) -> Vec<NodeSpec> {
    let run = Path::new("/run-folder");
    let network = NetworkKind::Namespace;
    prepare(name, &binaries(), 3, run, &network, &options).unwrap()
}

/// Returns a set of binaries that falls back to the test executable for any release without its own binary.
fn binaries() -> Programs {
    Programs {
        by_release: [("6a".to_owned(), PathBuf::from("/bin/sh"))].into(),
        other: Some(std::env::current_exe().unwrap()),
        images: false,
    }
}

fn changed(name: SystemName, node: &NodeSpec, change: &Roll) -> Result<NodeSpec, SystemError> {
    super::changed(name, &binaries(), node, change)
}

const WITH_KEYS: [&str; 3] = [
    "--encryptionSidecarPath=/run-folder/nodes/n2.keys/sidecar.json",
    "--kekFile=/run-folder/kek",
    "--encryption-enabled",
];

fn release(name: &str) -> Roll {
    Roll {
        release: Some(name.to_owned()),
        flags: FlagChange::default(),
        ..Roll::default()
    }
}

fn all(on: bool) -> FlagChange {
    FlagChange {
        encryption: Some(if on { Switch::On } else { Switch::Off }),
        ..FlagChange::default()
    }
}

fn encryption(on: bool) -> Roll {
    Roll {
        release: None,
        flags: all(on),
        ..Roll::default()
    }
}

#[test]
fn changes_only_release_and_encryption_flags() {
    let options = SystemOptions {
        release: Some("5d".to_owned()),
        bugs: vec!["stale-read".to_owned()],
        ..SystemOptions::default()
    };
    let n2 = &nodes(SystemName::Reference, options.clone())[1];
    let change = Roll {
        release: Some("6b".to_owned()),
        flags: all(true),
        ..Roll::default()
    };
    let rolled = changed(SystemName::Reference, n2, &change).unwrap();
    let started_so = SystemOptions {
        release: Some("6b".to_owned()),
        encryption: true,
        ..options.clone()
    };
    assert_eq!(rolled, nodes(SystemName::Reference, started_so)[1]);
    assert!(rolled.launch.args.ends_with(&WITH_KEYS.map(str::to_owned)));
    assert!(rolled.launch.args.contains(&"--bug=stale-read".to_owned()));
    // Changing only the release preserves the flags, whereas a flag change can remove them.
    let later = changed(SystemName::Reference, &rolled, &release("6c")).unwrap();
    assert!(later.launch.args.ends_with(&WITH_KEYS.map(str::to_owned)));
    let off = changed(SystemName::Reference, &rolled, &encryption(false)).unwrap();
    let back = changed(SystemName::Reference, &off, &release("5d")).unwrap();
    assert_eq!(&back, n2);
}

#[test]
fn elastickv_switches_binary_and_uses_supported_flags() {
    let n2 = &nodes(SystemName::Elastickv, SystemOptions::default())[1];
    let on = changed(SystemName::Elastickv, n2, &encryption(true)).unwrap();
    assert!(on.launch.args.ends_with(&WITH_KEYS.map(str::to_owned)));
    assert!(!on.launch.args.iter().any(|flag| flag.starts_with(RELEASE)));
    let old = changed(SystemName::Elastickv, &on, &release("6A")).unwrap();
    assert_eq!(old.launch.program, Path::new("/bin/sh"));
    assert_eq!(old.launch.args.last().unwrap(), WITH_KEYS[0]);
    let later = changed(SystemName::Elastickv, &old, &release("6b")).unwrap();
    assert_eq!(later.launch, on.launch);
    let only_6a = Programs {
        other: None,
        ..binaries()
    };
    let error = super::changed(SystemName::Elastickv, &only_6a, n2, &release("6b"));
    let error = error.unwrap_err().to_string();
    assert!(error.contains("--binary 6b=PATH"), "{error}");
}

#[test]
fn individual_flags_change_and_revert() {
    let n2 = &nodes(SystemName::Reference, SystemOptions::default())[1];
    let change = |flags| Roll {
        release: None,
        flags,
        ..Roll::default()
    };
    let to = |node, flags| changed(SystemName::Reference, node, &change(flags)).unwrap();
    let foreign = FlagChange {
        kek: Some(KekFile::Foreign),
        rotate_on_startup: Some(Switch::On),
        ..all(true)
    };
    let rolled = to(n2, foreign);
    let given = |node: &NodeSpec, flag: &str| node.launch.args.contains(&flag.to_owned());
    assert!(given(&rolled, "--kekFile=/run-folder/kek-foreign"));
    assert!(given(&rolled, "--encryption-rotate-on-startup"));
    let unflagged = FlagChange {
        flag: Some(Switch::Off),
        sidecar: Some(SidecarPath::Undurable),
        ..FlagChange::default()
    };
    let rolled = to(&rolled, unflagged);
    assert!(!given(&rolled, "--encryption-enabled"));
    assert!(given(&rolled, "--kekFile=/run-folder/kek-foreign"));
    let path = "--encryptionSidecarPath=/proc/tty/ldisc/sidecar.json";
    assert!(given(&rolled, path));
    let off = FlagChange {
        rotate_on_startup: Some(Switch::Off),
        ..all(false)
    };
    assert_eq!(&to(&rolled, off), n2);
}

#[test]
fn rejects_flag_unsupported_by_release() {
    let options = SystemOptions {
        release: Some("6a".to_owned()),
        ..SystemOptions::default()
    };
    let n2 = &nodes(SystemName::Elastickv, options)[1];
    let to = |flags| {
        let change = Roll {
            release: None,
            flags,
            ..Roll::default()
        };
        changed(SystemName::Elastickv, n2, &change)
    };
    let foreign = FlagChange {
        kek: Some(KekFile::Foreign),
        ..FlagChange::default()
    };
    let text = to(foreign).unwrap_err().to_string();
    assert!(text.contains("--kekFile") && text.contains("6a"), "{text}");
    let path = FlagChange {
        sidecar: Some(SidecarPath::On),
        ..FlagChange::default()
    };
    let rolled = to(path).unwrap();
    assert!(rolled.launch.args.ends_with(&[WITH_KEYS[0].to_owned()]));
}

#[test]
fn detects_report_that_contradicts_change() {
    let report = |build: &str, path, capable| NodeReport {
        build: build.to_owned(),
        path,
        capable,
    };
    let full = Setup::full(Release::R6B);
    let bare = Setup::bare(Release::R6B);
    let check_report = |report: &NodeReport, setup, change: &Roll| {
        check_report(SystemName::Reference, report, setup, change)
    };
    let six_b = report("keyquake-0.1.0-6b", true, true);
    assert_eq!(
        check_report(&six_b, &full, &release("6b")).unwrap(),
        "build keyquake-0.1.0-6b, has a sidecar path, encryption-capable"
    );
    assert!(check_report(&six_b, &full, &release("6c")).is_err());
    assert!(check_report(&six_b, &full, &release("b")).is_err());
    assert!(check_report(&six_b, &bare, &release("6b")).is_err());
    let idle = report("keyquake-0.1.0-6b", true, false);
    assert!(check_report(&idle, &full, &release("6b")).is_ok());
    let later = report("keyquake-0.1.0-6d", true, false);
    let full_6d = Setup::full(Release::R6D);
    assert!(check_report(&later, &full_6d, &release("6d")).is_err());
    let no_kek = Setup {
        kek: KekFile::Absent,
        ..full
    };
    assert!(check_report(&idle, &no_kek, &encryption(true)).is_ok());
    let none = report("keyquake-0.1.0-5d", false, false);
    let error = check_report(&none, &full, &release("5d")).unwrap_err();
    assert!(
        error.ends_with("5d, has no sidecar path, not encryption-capable"),
        "{error}"
    );
    // elastickv's build name is a commit hash, which does not identify a release.
    let commit = report("d9a031d0", true, true);
    assert!(super::check_report(SystemName::Elastickv, &commit, &full, &release("6b")).is_ok());
}

#[test]
fn infers_sidecar_path_from_state_response() {
    let refused = |refusal| {
        Err(AdminError::Refused {
            refusal,
            text: String::new(),
        })
    };
    assert_eq!(has_path(Ok(SidecarStateReport::default())), Ok(true));
    assert_eq!(has_path(refused(Refusal::SidecarMissing)), Ok(true));
    let not_given = refused(Refusal::SidecarPathNotConfigured);
    assert_eq!(has_path(not_given), Ok(false));
    assert!(has_path(refused(Refusal::CallUnknown)).is_err());
}

#[tokio::test]
async fn check_fails_for_unreachable_node() {
    let mut node = nodes(SystemName::Reference, SystemOptions::default()).remove(0);
    node.addresses.ip = std::net::Ipv4Addr::LOCALHOST.into();
    node.addresses.ports.insert(GRPC.to_owned(), 1);
    let error = check(SystemName::Reference, &node, &release("6f")).await;
    assert!(error.unwrap_err().starts_with("failed to query the node"));
}
