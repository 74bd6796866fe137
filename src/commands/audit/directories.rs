//! Prepares the data directories of a stopped cluster for an audit.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use anyhow::{Context, bail, ensure};
use keyquake_audit::{Canary, NodePaths, ReportedCutovers, Subject};
use keyquake_check::{History, canaries};

use crate::cli::AuditArgs;

/// The subdirectory that identifies a data directory.
const TABLES: &str = "fsm.db";
/// The prefix of the per-group directories that contain [`TABLES`] if there are several Raft groups.
const GROUP: &str = "group-";

/// Rejects `--kek`, `--sidecar` and `--history` for a stored run, which already contains these files.
pub fn reject_directory_options(args: &AuditArgs) -> anyhow::Result<()> {
    let given = args.kek.is_some() || !args.sidecars.is_empty() || args.history.is_some();
    ensure!(
        !given,
        "--kek, --sidecar and --history apply only to data directories; a stored run already contains these files"
    );
    Ok(())
}

/// Builds the auditor's input from the data directories in or below `dir`.
pub fn subject(dir: &Path, args: &AuditArgs) -> anyhow::Result<Subject> {
    let mut sidecars = BTreeMap::new();
    for spec in &args.sidecars {
        let Some((node, file)) = spec.split_once('=') else {
            bail!("invalid --sidecar {spec:?}; expected NODE=FILE");
        };
        ensure!(
            Path::new(file).is_file(),
            "the sidecar {file} does not exist"
        );
        sidecars.insert(node.to_owned(), PathBuf::from(file));
    }
    let mut found = BTreeMap::new();
    data_dirs(dir, 2, &mut found)?;
    ensure!(
        !found.is_empty(),
        "{} is not a run, and no data directory (one that contains {TABLES}) was found in or below it",
        dir.display()
    );
    let nodes = found.into_iter().map(|(name, data_dir)| NodePaths {
        sidecar: sidecars.remove(&name),
        logs: Vec::new(),
        data_dir,
        name,
    });
    let nodes: Vec<_> = nodes.collect();
    if let Some(stranger) = sidecars.keys().next() {
        bail!("--sidecar refers to node {stranger}, but no data directory was found for that node");
    }
    let canaries = match (&args.history, args.seed) {
        (Some(history), Some(seed)) => {
            let history = History::read(history)?;
            let (canary, no_cutovers) = (Canary::of_seed(seed), (u64::MAX, u64::MAX));
            Some(canaries(canary, &history, args.encryption, no_cutovers)?)
        }
        _ => None,
    };
    Ok(Subject {
        kek: args.kek.clone(),
        nodes,
        kms_record: None,
        former_members: Vec::new(),
        reported_cutovers: ReportedCutovers::default(),
        canaries,
        encrypts_itself: false,
        evidence: None,
    })
}

/// Finds data directories recursively, and keys them by name, which is the node's Raft ID.
fn data_dirs(dir: &Path, depth: u32, found: &mut BTreeMap<String, PathBuf>) -> anyhow::Result<()> {
    let name = dir.file_name().map(|name| name.to_string_lossy());
    if let Some(name) = name.filter(|_| is_data_dir(dir)) {
        let before = found.insert(name.clone().into_owned(), dir.to_owned());
        ensure!(
            before.is_none(),
            "found two data directories for node {name}; pass a directory that contains only one cluster"
        );
        return Ok(());
    }
    if depth == 0 {
        return Ok(());
    }
    let listed =
        std::fs::read_dir(dir).with_context(|| format!("failed to read {}", dir.display()))?;
    for entry in listed {
        let path = entry?.path();
        if path.is_dir() {
            data_dirs(&path, depth - 1, found)?;
        }
    }
    Ok(())
}

fn is_data_dir(dir: &Path) -> bool {
    let has_groups = || {
        let listed = std::fs::read_dir(dir).into_iter().flatten().flatten();
        let mut names = listed.map(|entry| entry.file_name().to_string_lossy().into_owned());
        names.any(|name| name.starts_with(GROUP) && dir.join(name).join(TABLES).is_dir())
    };
    dir.join(TABLES).is_dir() || has_groups()
}
