//! Detects the cgroup version and the directory in which this process can create cgroups.
//!
//! Cgroups are created under keyquake's own cgroup, so that limits on keyquake (from a container or a CI job) also
//! apply to its nodes. In cgroup v2, a cgroup that contains processes cannot enable controllers for its children, so
//! the nearest ancestor that can enable them is used instead.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use nix::unistd::{AccessFlags, access};

use super::{CgroupError, OwnCgroup};

const CONTROLLERS: [&str; 2] = ["cpu", "memory"];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Version {
    One,
    Two,
}

/// The parent directories for new cgroups. There is one per controller in v1 and a shared one in v2.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct ParentGroup {
    pub(super) version: Version,
    pub(super) cpu: PathBuf,
    pub(super) memory: PathBuf,
}

impl ParentGroup {
    /// Finds the parent cgroups and checks that they are writable, without creating anything.
    pub(super) fn find() -> Result<ParentGroup, CgroupError> {
        let own = OwnCgroup::all(Path::new("/")).map_err(|source| CgroupError::Io {
            what: "read",
            path: "/proc/self/cgroup".into(),
            source,
        })?;
        let [cpu, memory] = CONTROLLERS.map(|controller| {
            let group = own.iter().find(|group| group.has_v1(controller))?;
            group.dirs.first().cloned()
        });
        if let (Some(cpu), Some(memory)) = (cpu, memory) {
            for dir in [&cpu, &memory] {
                writable(dir)?;
            }
            return Ok(ParentGroup {
                version: Version::One,
                cpu,
                memory,
            });
        }
        let unified = own.iter().find(|group| group.is_v2());
        let dir = version_two(unified.map_or(&[], |group| &group.dirs))?;
        Ok(ParentGroup {
            version: Version::Two,
            cpu: dir.clone(),
            memory: dir,
        })
    }
}

/// Walks up from this process's own cgroup and returns the first cgroup that can enable the `cpu` and `memory`
/// controllers for its children.
fn version_two(dirs: &[PathBuf]) -> Result<PathBuf, CgroupError> {
    let none = |why: &str| CgroupError::None {
        why: why.to_owned(),
    };
    let top = dirs
        .last()
        .ok_or_else(|| none("neither cgroup v1 (with cpu and memory) nor cgroup v2 is mounted"))?;
    if !lists(&top.join("cgroup.controllers")) {
        return Err(none(
            "cgroup v2 is mounted, but its cpu or memory controller is missing",
        ));
    }
    let mut refusal = None;
    for dir in dirs {
        match usable(dir) {
            Ok(()) => return Ok(dir.to_owned()),
            // Prefer reporting a missing controller over a permission error from an ancestor cgroup, which is less
            // useful.
            Err(_) if matches!(refusal, Some(CgroupError::None { .. })) => {}
            Err(error) => refusal = Some(error),
        }
    }
    Err(refusal.unwrap_or_else(|| none("this process has no writable parent cgroup")))
}

/// Checks whether a v2 cgroup can have children with controllers.
fn usable(dir: &Path) -> Result<(), CgroupError> {
    writable(dir)?;
    let control = dir.join("cgroup.subtree_control");
    if lists(&control) {
        return Ok(());
    }
    writable(&control)?;
    let offered = fs::read_to_string(dir.join("cgroup.controllers")).unwrap_or_default();
    if !has_both(&offered) {
        return Err(CgroupError::None {
            why: format!(
                "{} only has the controllers {:?}, but cpu and memory are required (with systemd, run `systemctl \
                 edit user@.service` and add Delegate=cpu memory under [Service])",
                dir.display(),
                offered.trim()
            ),
        });
    }
    let procs = fs::read_to_string(dir.join("cgroup.procs")).unwrap_or_default();
    // Only the host's root cgroup may both contain processes and enable controllers for its children. It is the only
    // cgroup without a `cgroup.type` file. What looks like the root inside a container is an ordinary cgroup.
    let is_root = !dir.join("cgroup.type").exists();
    if is_root || procs.trim().is_empty() {
        return Ok(());
    }
    Err(CgroupError::None {
        why: format!(
            "cgroup {} has processes of its own, so cgroup v2 does not allow limits on its children",
            dir.display()
        ),
    })
}

/// Returns whether a cgroup file lists both the `cpu` and the `memory` controller.
pub(super) fn lists(path: &Path) -> bool {
    has_both(&fs::read_to_string(path).unwrap_or_default())
}

fn has_both(list: &str) -> bool {
    let list: Vec<_> = list.split_whitespace().collect();
    CONTROLLERS
        .iter()
        .all(|controller| list.contains(controller))
}

fn writable(path: &Path) -> Result<(), CgroupError> {
    access(path, AccessFlags::W_OK).map_err(|error| CgroupError::Io {
        what: "write to",
        path: path.to_owned(),
        source: io::Error::from(error),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Creates a directory that looks like a v2 cgroup.
    fn group(dir: &Path, enabled: &str, procs: &str) {
        fs::create_dir_all(dir).unwrap();
        fs::write(dir.join("cgroup.controllers"), "cpuset cpu memory\n").unwrap();
        fs::write(dir.join("cgroup.subtree_control"), enabled).unwrap();
        fs::write(dir.join("cgroup.procs"), procs).unwrap();
        fs::write(dir.join("cgroup.type"), "domain\n").unwrap();
    }

    /// Creates a fake root cgroup, which is the only cgroup without a type.
    fn root_group(dir: &Path, enabled: &str, procs: &str) {
        group(dir, enabled, procs);
        fs::remove_file(dir.join("cgroup.type")).unwrap();
    }

    #[test]
    fn v2_picks_nearest_cgroup_without_processes() {
        let dir = tempfile::tempdir().unwrap();
        let top = dir.path();
        root_group(top, "memory cpu\n", "1\n");
        group(&top.join("slice"), "", "");
        group(&top.join("slice/scope"), "", "7\n");
        let dirs = [top.join("slice/scope"), top.join("slice"), top.to_owned()];
        let parent = || version_two(&dirs).unwrap();
        assert_eq!(parent(), top.join("slice"));
        group(&top.join("slice"), "", "8\n");
        assert_eq!(parent(), top);
        group(&top.join("slice/scope"), "cpu memory", "");
        assert_eq!(parent(), top.join("slice/scope"));
        fs::write(top.join("cgroup.controllers"), "hugetlb\n").unwrap();
        let error = version_two(&dirs).unwrap_err();
        assert!(
            error.to_string().contains("controller is missing"),
            "{error}"
        );
    }

    #[test]
    fn container_root_is_not_root_cgroup() {
        let dir = tempfile::tempdir().unwrap();
        group(dir.path(), "", "1\n7\n");
        let error = version_two(&[dir.path().to_owned()]).unwrap_err();
        assert!(error.to_string().contains("has processes"), "{error}");
    }

    #[test]
    fn skips_or_reports_cgroup_without_controllers() {
        let dir = tempfile::tempdir().unwrap();
        let top = dir.path();
        root_group(top, "memory pids", "1\n");
        // By default, systemd does not delegate the `cpu` controller to a user's cgroups.
        group(&top.join("user"), "", "");
        fs::write(top.join("user/cgroup.controllers"), "memory pids\n").unwrap();
        let parent = || version_two(&[top.join("user"), top.to_owned()]);
        assert_eq!(parent().unwrap(), top);
        // The root can no longer enable controllers for its children.
        fs::remove_file(top.join("cgroup.subtree_control")).unwrap();
        let error = parent().unwrap_err().to_string();
        assert!(
            error.contains("\"memory pids\"") && error.contains("Delegate=cpu"),
            "{error}"
        );
    }
}
