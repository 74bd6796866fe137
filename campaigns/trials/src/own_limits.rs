//! Limits of processor time and memory by the control groups of this process and all visible groups above them, in
//! cgroup v1 and v2.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// More bytes than a machine has stand for no limit.
const NO_LIMIT: u64 = 1 << 60;

/// The folders of this process' groups, the innermost first.
#[derive(Debug, Default)]
pub struct OwnGroups {
    /// Folders with the quota of processor time.
    quotas: Vec<PathBuf>,
    /// Folders with the used processor time.
    usages: Vec<PathBuf>,
    memory: Vec<PathBuf>,
}

/// A group's limit of processor time, and the time that it has used.
#[derive(Clone, Debug, PartialEq)]
pub struct ProcessorQuota {
    /// The group's folder.
    group: PathBuf,
    /// The limit in processors.
    pub processors: f64,
    pub used: Duration,
}

/// A mounted hierarchy of groups.
struct Hierarchy {
    /// `None` for version 2, where one hierarchy has all controllers.
    controllers: Option<Vec<String>>,
    /// The group that is seen at the mount point.
    root: String,
    mount: PathBuf,
}

impl OwnGroups {
    pub fn find() -> OwnGroups {
        OwnGroups::below(Path::new("/"))
    }

    /// The groups of a machine with its files below this folder.
    fn below(root: &Path) -> OwnGroups {
        let read = |name: &str| fs::read_to_string(root.join("proc/self").join(name));
        let mounts = read("mountinfo").unwrap_or_default();
        let mounts: Vec<Hierarchy> = mounts.lines().filter_map(Hierarchy::parse).collect();
        let mut own = OwnGroups::default();
        // "4:memory:/a/b", and "0::/a/b" of version 2.
        for line in read("cgroup").unwrap_or_default().lines() {
            let mut fields = line.splitn(3, ':').skip(1);
            let (Some(controllers), Some(group)) = (fields.next(), fields.next()) else {
                continue;
            };
            let controllers: Vec<&str> = controllers.split(',').collect();
            let Some(mount) = mounts.iter().find(|mount| mount.has(&controllers)) else {
                continue;
            };
            let folders = mount.folders(root, group);
            let is_unified = mount.controllers.is_none();
            for (controller, all) in [
                ("cpu", &mut own.quotas),
                ("cpuacct", &mut own.usages),
                ("memory", &mut own.memory),
            ] {
                if is_unified || controllers.contains(&controller) {
                    all.extend(folders.iter().cloned());
                }
            }
        }
        own
    }

    /// The groups that limit processor time.
    pub fn quotas(&self) -> Vec<ProcessorQuota> {
        let quotas = self.quotas.iter().enumerate().filter_map(|(at, folder)| {
            let processors = quota(folder)?;
            // In version 1 another hierarchy with the same groups may count the used time.
            let from_top = self.quotas.len() - at;
            let counting = self.usages.len().checked_sub(from_top);
            let used = used(folder).or_else(|| used(&self.usages[counting?]))?;
            Some(ProcessorQuota {
                group: folder.clone(),
                processors,
                used,
            })
        });
        quotas.collect()
    }

    /// The free part of the groups' memory, in the fullest group, and its bytes. `None` without a limit.
    pub fn free_memory(&self) -> Option<(f64, u64)> {
        let free = self.memory.iter().filter_map(|folder| {
            let limit = number(folder, &["memory.max", "memory.limit_in_bytes"])?;
            let used = number(folder, &["memory.current", "memory.usage_in_bytes"])?;
            let free = limit.saturating_sub(used.saturating_sub(reclaimable(folder)));
            (limit > 0 && limit < NO_LIMIT).then(|| (free as f64 / limit as f64, free))
        });
        free.reduce(|(part, bytes), (other, more)| (part.min(other), bytes.min(more)))
    }
}

impl ProcessorQuota {
    /// The part of the quota that was used since an earlier look at the same group.
    pub fn busy_since(&self, before: &[ProcessorQuota], elapsed: Duration) -> Option<f64> {
        let before = before.iter().find(|before| before.group == self.group)?;
        let used = self.used.saturating_sub(before.used).as_secs_f64();
        Some(used / (self.processors * elapsed.as_secs_f64()).max(1e-9))
    }
}

impl Hierarchy {
    /// "36 32 0:33 / /sys/fs/cgroup/memory rw - cgroup cgroup rw,memory"
    fn parse(line: &str) -> Option<Hierarchy> {
        let (place, kind) = line.split_once(" - ")?;
        let mut place = place.split(' ').skip(3);
        let (root, mount) = (place.next()?, place.next()?);
        let mut kind = kind.split(' ');
        let controllers = match kind.next()? {
            "cgroup2" => None,
            "cgroup" => Some(kind.nth(1)?.split(',').map(str::to_owned).collect()),
            _ => return None,
        };
        Some(Hierarchy {
            controllers,
            root: root.to_owned(),
            mount: PathBuf::from(mount),
        })
    }

    fn has(&self, controllers: &[&str]) -> bool {
        match &self.controllers {
            None => controllers == [""],
            Some(own) => own.iter().any(|one| controllers.contains(&&**one)),
        }
    }

    /// The folders of a group and of all above it, the innermost first.
    fn folders(&self, root: &Path, group: &str) -> Vec<PathBuf> {
        let mount = root.join(self.mount.strip_prefix("/").unwrap_or(&self.mount));
        // A container sees its own group at the mount point.
        let below = Path::new(group).strip_prefix(&self.root);
        let below = below.unwrap_or(Path::new(""));
        let mut folders: Vec<PathBuf> = below.ancestors().map(|one| mount.join(one)).collect();
        folders.retain(|folder| folder.is_dir());
        folders
    }
}

/// A group's limit in processors; `None` for no limit.
fn quota(folder: &Path) -> Option<f64> {
    let read = |name: &str| fs::read_to_string(folder.join(name));
    let (quota, period) = match read("cpu.max") {
        // "150000 100000", or "max 100000"
        Ok(text) => {
            let (quota, period) = text.trim().split_once(' ')?;
            (quota.parse::<f64>().ok()?, period.parse::<f64>().ok()?)
        }
        Err(_) => {
            let number = |name: &str| read(name).ok()?.trim().parse::<f64>().ok();
            (number("cpu.cfs_quota_us")?, number("cpu.cfs_period_us")?)
        }
    };
    (quota > 0.0 && period > 0.0).then(|| quota / period)
}

fn used(folder: &Path) -> Option<Duration> {
    if let Some(micros) = field(folder, "cpu.stat", &["usage_usec"]) {
        return Some(Duration::from_micros(micros));
    }
    number(folder, &["cpuacct.usage"]).map(Duration::from_nanos)
}

/// Cached files: the kernel gives up their memory when it is needed.
fn reclaimable(folder: &Path) -> u64 {
    let names = ["total_inactive_file", "inactive_file"];
    field(folder, "memory.stat", &names).unwrap_or_default()
}

/// The number in the first of these files that exists; `None` for "max".
fn number(folder: &Path, names: &[&str]) -> Option<u64> {
    let read = |name: &&str| fs::read_to_string(folder.join(name)).ok();
    names.iter().find_map(read)?.trim().parse().ok()
}

/// The number behind the first of these names in a file.
fn field(folder: &Path, file: &str, names: &[&str]) -> Option<u64> {
    let text = fs::read_to_string(folder.join(file)).ok()?;
    let find = |name: &&str| {
        let mut lines = text.lines().filter_map(|line| line.split_once(' '));
        lines.find_map(|(known, number)| (known == *name).then(|| number.trim().parse().ok())?)
    };
    names.iter().find_map(find)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A machine with these files.
    fn machine(files: &[(&str, &str)]) -> (tempfile::TempDir, OwnGroups) {
        let root = tempfile::tempdir().unwrap();
        for (path, text) in files {
            let path = root.path().join(path);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        }
        let own = OwnGroups::below(root.path());
        (root, own)
    }

    fn processors(own: &OwnGroups) -> Vec<f64> {
        own.quotas().iter().map(|quota| quota.processors).collect()
    }

    #[test]
    fn the_limits_of_all_groups_above_count_in_version_2() {
        let (_root, own) = machine(&[
            ("proc/self/cgroup", "0::/ci/job\n"),
            (
                "proc/self/mountinfo",
                "25 20 0:22 / /sys/fs/cgroup rw - cgroup2 cgroup2 rw\n",
            ),
            ("sys/fs/cgroup/cpu.stat", "usage_usec 9\n"),
            ("sys/fs/cgroup/ci/cpu.max", "200000 100000\n"),
            (
                "sys/fs/cgroup/ci/cpu.stat",
                "usage_usec 4000000\nuser_usec 1\n",
            ),
            ("sys/fs/cgroup/ci/memory.max", "1000\n"),
            ("sys/fs/cgroup/ci/memory.current", "900\n"),
            (
                "sys/fs/cgroup/ci/memory.stat",
                "anon 1\ninactive_file 100\n",
            ),
            ("sys/fs/cgroup/ci/job/cpu.max", "max 100000\n"),
            ("sys/fs/cgroup/ci/job/memory.max", "max\n"),
            ("sys/fs/cgroup/ci/job/memory.current", "900\n"),
        ]);
        assert_eq!(processors(&own), [2.0]);
        assert_eq!(own.free_memory(), Some((0.2, 200)));
        let mut before = own.quotas();
        before[0].used -= Duration::from_secs(3);
        let busy = own.quotas()[0].busy_since(&before, Duration::from_secs(2));
        assert_eq!(busy, Some(0.75));
    }

    #[test]
    fn a_container_of_version_1_sees_its_group_at_the_mount_point() {
        let mount = |controller: &str| {
            format!(
                "36 32 0:33 /docker/a1 /sys/fs/cgroup/{controller} rw master:1 - cgroup cgroup rw,{controller}\n"
            )
        };
        let mounts = mount("cpu") + &mount("cpuacct") + &mount("memory");
        let (_root, own) = machine(&[
            (
                "proc/self/cgroup",
                "3:memory:/docker/a1/b\n2:cpuacct:/docker/a1/b\n1:cpu:/docker/a1/b\n0::/\n",
            ),
            ("proc/self/mountinfo", &mounts),
            ("sys/fs/cgroup/cpu/b/cpu.cfs_quota_us", "50000\n"),
            ("sys/fs/cgroup/cpu/b/cpu.cfs_period_us", "100000\n"),
            ("sys/fs/cgroup/cpu/cpu.cfs_quota_us", "150000\n"),
            ("sys/fs/cgroup/cpu/cpu.cfs_period_us", "100000\n"),
            ("sys/fs/cgroup/cpuacct/b/cpuacct.usage", "5\n"),
            ("sys/fs/cgroup/cpuacct/cpuacct.usage", "7\n"),
            (
                "sys/fs/cgroup/memory/b/memory.limit_in_bytes",
                "9223372036854771712\n",
            ),
            ("sys/fs/cgroup/memory/b/memory.usage_in_bytes", "300\n"),
            ("sys/fs/cgroup/memory/memory.limit_in_bytes", "400\n"),
            ("sys/fs/cgroup/memory/memory.usage_in_bytes", "300\n"),
            (
                "sys/fs/cgroup/memory/memory.stat",
                "cache 1\ntotal_inactive_file 0\n",
            ),
        ]);
        assert_eq!(processors(&own), [0.5, 1.5]);
        let used: Vec<Duration> = own.quotas().iter().map(|quota| quota.used).collect();
        assert_eq!(used, [5, 7].map(Duration::from_nanos));
        assert_eq!(own.free_memory(), Some((0.25, 100)));
    }

    #[test]
    fn without_limits_the_machine_alone_tells() {
        let (_root, own) = machine(&[]);
        assert_eq!((processors(&own).len(), own.free_memory()), (0, None));
    }
}
