//! The folders of a node's Raft groups.

use std::path::{Path, PathBuf};

use super::entries;

/// The group that has the keys and the registry of writers. Cutovers are indexes of its log.
pub(crate) const DEFAULT_GROUP: u64 = 1;
/// The prefix of the folders of a node's groups, if it has several.
pub(crate) const GROUP: &str = "group-";

/// The groups with their folders, the default group first. That is the lowest one but for 0, which holds no data, unless
/// the data directory has a state itself.
pub(crate) fn groups(data_dir: &Path) -> Vec<(u64, PathBuf)> {
    let of_group = |path: PathBuf| {
        let id = path
            .file_name()?
            .to_str()?
            .strip_prefix(GROUP)?
            .parse()
            .ok()?;
        path.is_dir().then_some((id, path))
    };
    let paths = entries(data_dir).unwrap_or_default().into_iter();
    let mut groups: Vec<(u64, PathBuf)> = paths.filter_map(of_group).collect();
    groups.sort();
    let lowest = groups.iter().position(|(id, _)| *id != 0);
    let default = match lowest.filter(|_| !data_dir.join("fsm.db").exists()) {
        Some(lowest) => groups.remove(lowest).1,
        None => data_dir.to_owned(),
    };
    groups.insert(0, (DEFAULT_GROUP, default));
    groups
}
