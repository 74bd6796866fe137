//! Detects the cgroup version and the directory in which this process can create cgroups.
//!
//! Cgroups are created under keyquake's own cgroup, so that limits on keyquake (from a container or a CI job) also
//! apply to its nodes. In cgroup v2, a cgroup that contains processes cannot enable controllers for its children, so
//! the nearest ancestor that can enable them is used instead.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use nix::unistd::{AccessFlags, access};

use super::CgroupError;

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
        let read = |path: &str| {
            fs::read_to_string(path).map_err(|source| CgroupError::Io {
                what: "read",
                path: path.into(),
                source,
            })
        };
        let mounts = mounts(&read("/proc/self/mountinfo")?);
        let own = read("/proc/self/cgroup")?;
        let [cpu, memory] = CONTROLLERS.map(|controller| version_one(&mounts, &own, controller));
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
        let dir = version_two(&mounts, &own)?;
        Ok(ParentGroup {
            version: Version::Two,
            cpu: dir.clone(),
            memory: dir,
        })
    }
}

#[derive(Debug, PartialEq, Eq)]
struct Mount {
    version: Version,
    /// The cgroup at the root of the mount.
    root: PathBuf,
    point: PathBuf,
    /// The mount options, which in v1 include the controllers.
    options: Vec<String>,
}

fn mounts(mountinfo: &str) -> Vec<Mount> {
    mountinfo.lines().filter_map(mount).collect()
}

/// Parses a line of `/proc/self/mountinfo`. Returns `None` unless it is a cgroup mount.
fn mount(line: &str) -> Option<Mount> {
    let (fields, kind) = line.split_once(" - ")?;
    let mut fields = fields.split(' ').skip(3);
    let (root, point) = (fields.next()?, fields.next()?);
    let mut kind = kind.split(' ');
    let version = match kind.next()? {
        "cgroup" => Version::One,
        "cgroup2" => Version::Two,
        _ => return None,
    };
    Some(Mount {
        version,
        root: root.into(),
        point: point.into(),
        options: kind.nth(1)?.split(',').map(str::to_owned).collect(),
    })
}

/// Returns the directory of this process's cgroup in a mount, or the mount point if the cgroup is outside the mount.
fn own_cgroup_dir(mount: &Mount, own: &str) -> PathBuf {
    let below = Path::new(own).strip_prefix(&mount.root);
    let dir = below.map_or_else(|_| mount.point.clone(), |below| mount.point.join(below));
    if dir.is_dir() {
        dir
    } else {
        mount.point.clone()
    }
}

/// Returns the cgroup path from the matching line of `/proc/self/cgroup`, such as `4:cpu,cpuacct:/a/b`.
fn own_path(own: &str, is: impl Fn(&str) -> bool) -> Option<&str> {
    own.lines().find_map(|line| {
        let (_, line) = line.split_once(':')?;
        let (controllers, path) = line.split_once(':')?;
        is(controllers).then_some(path)
    })
}

fn version_one(mounts: &[Mount], own: &str, controller: &str) -> Option<PathBuf> {
    let mount = mounts.iter().find(|mount| {
        mount.version == Version::One && mount.options.iter().any(|option| option == controller)
    })?;
    let path = own_path(own, |controllers| {
        controllers.split(',').any(|option| option == controller)
    })?;
    Some(own_cgroup_dir(mount, path))
}

/// Walks up from this process's own cgroup and returns the first cgroup that can enable the `cpu` and `memory`
/// controllers for its children.
fn version_two(mounts: &[Mount], own: &str) -> Result<PathBuf, CgroupError> {
    let none = |why: &str| CgroupError::None {
        why: why.to_owned(),
    };
    let mount = mounts
        .iter()
        .find(|mount| mount.version == Version::Two)
        .ok_or_else(|| none("neither cgroup v1 (with cpu and memory) nor cgroup v2 is mounted"))?;
    if !lists(&mount.point.join("cgroup.controllers")) {
        return Err(none(
            "cgroup v2 is mounted, but its cpu or memory controller is missing",
        ));
    }
    let own =
        own_path(own, str::is_empty).ok_or_else(|| none("this process is not in a v2 cgroup"))?;
    let dir = own_cgroup_dir(mount, own);
    let mut refusal = None;
    for dir in dir.ancestors() {
        match usable(dir) {
            Ok(()) => return Ok(dir.to_owned()),
            // Prefer reporting a missing controller over a permission error from an ancestor cgroup, which is less
            // useful.
            Err(_) if matches!(refusal, Some(CgroupError::None { .. })) => {}
            Err(error) => refusal = Some(error),
        }
        if dir == mount.point {
            break;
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

    const MOUNTS: &str = "\
24 18 0:22 / /sys rw - sysfs sysfs rw
25 24 0:23 / /sys/fs/cgroup rw - tmpfs tmpfs rw,mode=755
26 25 0:24 /docker/ab /sys/fs/cgroup/cpu,cpuacct rw - cgroup cgroup rw,cpu,cpuacct
27 25 0:25 / /sys/fs/cgroup/memory rw master:1 - cgroup cgroup rw,memory
28 25 0:26 / /sys/fs/cgroup/unified rw - cgroup2 cgroup2 rw,nsdelegate
";

    fn mount_at(version: Version, root: &str, point: &Path) -> Mount {
        Mount {
            version,
            root: root.into(),
            point: point.into(),
            options: vec![],
        }
    }

    #[test]
    fn parses_cgroup_mounts() {
        let found = mounts(MOUNTS);
        assert_eq!(found.len(), 3);
        assert_eq!(found[0].root, Path::new("/docker/ab"));
        assert_eq!(found[0].point, Path::new("/sys/fs/cgroup/cpu,cpuacct"));
        assert!(found[0].options.contains(&"cpu".to_owned()));
        assert_eq!(found[2].version, Version::Two);
    }

    #[test]
    fn resolves_own_cgroup_in_mount() {
        let dir = tempfile::tempdir().unwrap();
        fs::create_dir_all(dir.path().join("inner")).unwrap();
        let mount = mount_at(Version::One, "/docker/ab", dir.path());
        let resolve = |own| own_cgroup_dir(&mount, own);
        assert_eq!(resolve("/docker/ab/inner"), dir.path().join("inner"));
        assert_eq!(resolve("/docker/ab"), dir.path());
        // A cgroup that is outside the mount, or that no longer exists, resolves to the mount point.
        assert_eq!(resolve("/elsewhere"), dir.path());
        let own = "4:memory:/m\n3:cpu,cpuacct:/c\n0::/u\n";
        assert_eq!(
            own_path(own, |c| c.split(',').any(|c| c == "cpu")),
            Some("/c")
        );
        assert_eq!(own_path(own, str::is_empty), Some("/u"));
    }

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
        let mounts = [mount_at(Version::Two, "/", top)];
        root_group(top, "memory cpu\n", "1\n");
        group(&top.join("slice"), "", "");
        group(&top.join("slice/scope"), "", "7\n");
        let parent = || version_two(&mounts, "0::/slice/scope\n").unwrap();
        assert_eq!(parent(), top.join("slice"));
        group(&top.join("slice"), "", "8\n");
        assert_eq!(parent(), top);
        group(&top.join("slice/scope"), "cpu memory", "");
        assert_eq!(parent(), top.join("slice/scope"));
        fs::write(top.join("cgroup.controllers"), "hugetlb\n").unwrap();
        let error = version_two(&mounts, "0::/slice/scope\n").unwrap_err();
        assert!(
            error.to_string().contains("controller is missing"),
            "{error}"
        );
    }

    #[test]
    fn container_root_is_not_root_cgroup() {
        let dir = tempfile::tempdir().unwrap();
        let mounts = [mount_at(Version::Two, "/", dir.path())];
        group(dir.path(), "", "1\n7\n");
        let error = version_two(&mounts, "0::/\n").unwrap_err();
        assert!(error.to_string().contains("has processes"), "{error}");
    }

    #[test]
    fn skips_or_reports_cgroup_without_controllers() {
        let dir = tempfile::tempdir().unwrap();
        let top = dir.path();
        let mounts = [mount_at(Version::Two, "/", top)];
        root_group(top, "memory pids", "1\n");
        // By default, systemd does not delegate the `cpu` controller to a user's cgroups.
        group(&top.join("user"), "", "");
        fs::write(top.join("user/cgroup.controllers"), "memory pids\n").unwrap();
        let parent = || version_two(&mounts, "0::/user\n");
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
