//! Finds the cgroups of this process, in cgroup v1 and v2.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use procfs::{FromRead, ProcessCGroups};

use crate::proc;

/// The cgroup of this process in one mounted hierarchy.
pub struct OwnCgroup {
    /// Empty in cgroup v2, where a single hierarchy has all controllers.
    pub controllers: Vec<String>,
    /// The directories of the cgroup and its visible ancestors, innermost first.
    pub dirs: Vec<PathBuf>,
}

impl OwnCgroup {
    /// Reads the cgroups from the file system tree at `root`.
    pub fn all(root: &Path) -> io::Result<Vec<OwnCgroup>> {
        let mountinfo = fs::read_to_string(root.join("proc/self/mountinfo"))?;
        let groups = ProcessCGroups::from_file(root.join("proc/self/cgroup"));
        let groups = groups.map_err(io::Error::other)?.into_iter();
        let mounts = Vec::from_iter(proc::mounts(&mountinfo));
        let own = groups.filter_map(|group| {
            let mount = mounts
                .iter()
                .find(|mount| match group.controllers.first() {
                    Some(name) => {
                        mount.fs_type == "cgroup" && mount.super_options.contains_key(name)
                    }
                    None => mount.fs_type == "cgroup2",
                })?;
            let point = root.join(mount.mount_point.strip_prefix("/").ok()?);
            // If the cgroup is outside the mount or the cgroup namespace, use the mount point.
            let below = Path::new(&group.pathname).strip_prefix(&mount.root);
            let below = below.ok().filter(|below| !below.starts_with(".."));
            let below = below.unwrap_or(Path::new("")).ancestors();
            let dirs = below.map(|one| PathBuf::from_iter(point.join(one).components()));
            Some(OwnCgroup {
                dirs: dirs.filter(|dir| dir.is_dir()).collect(),
                controllers: group.controllers,
            })
        });
        Ok(own.collect())
    }

    pub fn is_v2(&self) -> bool {
        self.controllers.is_empty()
    }

    pub fn has_v1(&self, controller: &str) -> bool {
        self.controllers.iter().any(|one| one == controller)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn resolves_each_cgroup_in_its_mount() {
        let root = tempfile::tempdir().unwrap();
        let path = |name| root.path().join(name);
        for dir in ["proc/self", "cpu,cpuacct/inner", "memory", "v 2/slice"] {
            fs::create_dir_all(path(dir)).unwrap();
        }
        let mounts = "\
24 18 0:22 / /sys rw - sysfs sysfs rw
26 25 0:24 /docker/ab /cpu,cpuacct rw - cgroup cgroup rw,cpu,cpuacct
27 25 0:25 /docker/ab /memory rw master:1 - cgroup cgroup rw,memory
28 25 0:26 / /v\\0402 rw - cgroup2 cgroup2 rw,nsdelegate
";
        let groups = "5:pids:/\n4:memory:/docker/ab/../other\n3:cpu,cpuacct:/docker/ab/inner\n0::/slice/removed\n";
        fs::write(path("proc/self/mountinfo"), mounts).unwrap();
        fs::write(path("proc/self/cgroup"), groups).unwrap();
        let all = OwnCgroup::all(root.path()).unwrap();
        let [memory, cpu, unified] = &all[..] else {
            panic!("{} cgroups", all.len());
        };
        assert!(memory.has_v1("memory") && cpu.has_v1("cpuacct") && unified.is_v2());
        assert_eq!(memory.dirs, [path("memory")]);
        assert_eq!(cpu.dirs, ["cpu,cpuacct/inner", "cpu,cpuacct"].map(path));
        assert_eq!(unified.dirs, ["v 2/slice", "v 2"].map(path));
    }
}
