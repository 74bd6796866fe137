//! Lists what the nodes of a run wrote outside their data directories, and what they removed.

use std::fs;
use std::path::{Path, PathBuf};

use keyquake_audit::{NodePaths, OtherFiles};
use keyquake_record::{REMOVED_FILES, node_position};
use keyquake_results::{RunDir, SCRATCH};
use keyquake_systems::STORE_FILES;

/// `raft_id` maps a node's name to its ID in the Raft group.
pub fn list(
    run: &RunDir,
    nodes: &[NodePaths],
    raft_id: impl Fn(&str) -> String,
) -> Vec<OtherFiles> {
    let node_of = |dir: &Path| {
        let name = dir.file_name()?.to_str()?;
        node_position(name).map(|_| raft_id(name))
    };
    let below = |dir: &str| entries(&run.path().join(dir));
    let scratch = below(SCRATCH).map(|dir| (node_of(&dir), dir, false));
    // `{shared}` also belongs to hooks and adapters, which may record values.
    let given = below(STORE_FILES).filter_map(|dir| Some((Some(node_of(&dir)?), dir, true)));
    let removed = below(REMOVED_FILES).flat_map(|dir| {
        let node = node_of(&dir);
        entries(&dir).map(move |copy| (node.clone(), copy, false))
    });
    // A store may be given the parent of its data directory.
    let is_disk = |path: &PathBuf| {
        nodes.iter().any(|node| {
            node.data_dir == *path
                || node
                    .sidecar
                    .as_ref()
                    .is_some_and(|file| file.starts_with(path))
        })
    };
    let beside = entries(&run.nodes()).filter(|path| !is_disk(path));
    let all = scratch
        .chain(given)
        .chain(removed)
        .chain(beside.map(|path| (None, path, false)));
    all.map(|(node, path, may_hold_keys)| OtherFiles {
        node,
        path,
        may_hold_keys,
    })
    .collect()
}

/// Returns the files and directories in `dir` by name. Few runs have all of these directories.
fn entries(dir: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    let entries = fs::read_dir(dir).into_iter().flatten().flatten();
    let is_kept = |kind: fs::FileType| kind.is_dir() || kind.is_file();
    let kept = entries.filter(|entry| entry.file_type().is_ok_and(is_kept));
    let mut paths = Vec::from_iter(kept.map(|entry| entry.path()));
    paths.sort();
    paths.into_iter()
}
