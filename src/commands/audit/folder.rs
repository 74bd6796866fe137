//! Prepares a folder of data directories for the auditor.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use anyhow::{Context, bail, ensure};
use keyquake_audit::{Answered, Canary, NodePaths, Subject};
use keyquake_check::{History, canaries};

use crate::cli::AuditArgs;

/// The folder that shows a data directory.
const TABLES: &str = "fsm.db";
/// With several Raft groups, that folder lies in folders with this prefix.
const GROUP: &str = "group-";

/// Refuses `--kek`, `--sidecar` and `--history` for a run, which has its own.
pub fn refuse_folder_options(args: &AuditArgs) -> anyhow::Result<()> {
    let given = args.kek.is_some() || !args.sidecars.is_empty() || args.history.is_some();
    ensure!(
        !given,
        "--kek, --sidecar and --history are for a folder of data directories; a run has its own"
    );
    Ok(())
}

/// Describes the data directories in `folder`, or in its folders, to the auditor.
pub fn subject(folder: &Path, args: &AuditArgs) -> anyhow::Result<Subject> {
    let mut sidecars = BTreeMap::new();
    for word in &args.sidecars {
        let Some((node, file)) = word.split_once('=') else {
            bail!("--sidecar {word:?} names no node; write NODE=FILE");
        };
        ensure!(Path::new(file).is_file(), "there is no sidecar {file}");
        sidecars.insert(node.to_owned(), PathBuf::from(file));
    }
    let mut found = BTreeMap::new();
    data_dirs(folder, 2, &mut found)?;
    ensure!(
        !found.is_empty(),
        "{} is no run, and neither it nor its folders hold a data directory (one with {TABLES} in it)",
        folder.display()
    );
    let nodes = found.into_iter().map(|(name, data_dir)| NodePaths {
        sidecar: sidecars.remove(&name),
        logs: Vec::new(),
        data_dir,
        name,
    });
    let nodes: Vec<_> = nodes.collect();
    if let Some(stranger) = sidecars.keys().next() {
        bail!("--sidecar names {stranger}, which has no data directory here");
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
        former_members: Vec::new(),
        answered: Answered::default(),
        canaries,
        encrypts_itself: false,
        evidence: None,
    })
}

/// Finds data directories, by their name: the node's Raft id.
fn data_dirs(
    folder: &Path,
    depth: u32,
    found: &mut BTreeMap<String, PathBuf>,
) -> anyhow::Result<()> {
    let name = folder.file_name().map(|name| name.to_string_lossy());
    if let Some(name) = name.filter(|_| is_data_dir(folder)) {
        let before = found.insert(name.clone().into_owned(), folder.to_owned());
        ensure!(
            before.is_none(),
            "there are two data directories of {name} below one folder; give one cluster's"
        );
        return Ok(());
    }
    if depth == 0 {
        return Ok(());
    }
    let listed = std::fs::read_dir(folder);
    let listed = listed.with_context(|| format!("failed to read {}", folder.display()))?;
    for entry in listed {
        let path = entry?.path();
        if path.is_dir() {
            data_dirs(&path, depth - 1, found)?;
        }
    }
    Ok(())
}

fn is_data_dir(folder: &Path) -> bool {
    let has_groups = || {
        let listed = std::fs::read_dir(folder).into_iter().flatten().flatten();
        let mut names = listed.map(|entry| entry.file_name().to_string_lossy().into_owned());
        names.any(|name| name.starts_with(GROUP) && folder.join(name).join(TABLES).is_dir())
    };
    folder.join(TABLES).is_dir() || has_groups()
}
