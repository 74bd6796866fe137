//! Reads the CPU and memory limits of this process from its cgroups and their visible ancestors. Supports cgroup v1
//! and v2.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use keyquake_cluster::OwnCgroup;

/// A memory limit of at least this many bytes means that there is no limit.
const NO_LIMIT: u64 = 1 << 60;

/// The directories of this process's cgroups, innermost first.
#[derive(Clone, Debug, Default)]
pub struct OwnCgroups {
    /// The cgroup directories from which the CPU quota is read.
    quotas: Vec<PathBuf>,
    /// The cgroup directories from which the CPU usage is read.
    usages: Vec<PathBuf>,
    memory: Vec<PathBuf>,
}

/// The CPU quota of a cgroup, and the CPU time that it has used.
#[derive(Clone, Debug, PartialEq)]
pub struct CpuQuota {
    /// The cgroup's directory.
    group: PathBuf,
    /// The quota, as a number of CPUs.
    pub cpus: f64,
    pub used: Duration,
}

impl OwnCgroups {
    pub fn find() -> OwnCgroups {
        OwnCgroups::below(Path::new("/"))
    }

    /// Reads the cgroups from a file system tree at `root`.
    fn below(root: &Path) -> OwnCgroups {
        let all = OwnCgroup::all(root).unwrap_or_default();
        let dirs = |controller: &str| {
            let groups = all
                .iter()
                .filter(|group| group.is_v2() || group.has_v1(controller));
            groups.flat_map(|group| group.dirs.clone()).collect()
        };
        OwnCgroups {
            quotas: dirs("cpu"),
            usages: dirs("cpuacct"),
            memory: dirs("memory"),
        }
    }

    /// Returns the cgroups that have a CPU quota.
    pub fn quotas(&self) -> Vec<CpuQuota> {
        let quotas = self.quotas.iter().enumerate().filter_map(|(at, dir)| {
            let cpus = quota(dir)?;
            // In cgroup v1, the usage may be in a separate hierarchy with the same groups.
            let from_top = self.quotas.len() - at;
            let counting = self.usages.len().checked_sub(from_top);
            let used = used(dir).or_else(|| used(&self.usages[counting?]))?;
            Some(CpuQuota {
                group: dir.clone(),
                cpus,
                used,
            })
        });
        quotas.collect()
    }

    /// Returns the minimum free memory across the cgroups, as a fraction and in bytes. Returns `None` if there is no
    /// limit.
    pub fn free_memory(&self) -> Option<(f64, u64)> {
        let free = self.memory.iter().filter_map(|dir| {
            let limit = number(dir, &["memory.max", "memory.limit_in_bytes"])?;
            let used = number(dir, &["memory.current", "memory.usage_in_bytes"])?;
            let free = limit.saturating_sub(used.saturating_sub(reclaimable(dir)));
            (limit > 0 && limit < NO_LIMIT).then(|| (free as f64 / limit as f64, free))
        });
        free.reduce(|(part, bytes), (other, more)| (part.min(other), bytes.min(more)))
    }
}

impl CpuQuota {
    /// Returns the fraction of the quota that was used since an earlier sample of the same cgroup.
    pub fn busy_since(&self, before: &[CpuQuota], elapsed: Duration) -> Option<f64> {
        let before = before.iter().find(|before| before.group == self.group)?;
        let used = self.used.saturating_sub(before.used).as_secs_f64();
        Some(used / (self.cpus * elapsed.as_secs_f64()).max(1e-9))
    }
}

/// Returns a cgroup's quota as a number of CPUs, or `None` if it has no quota.
fn quota(dir: &Path) -> Option<f64> {
    let read = |name: &str| fs::read_to_string(dir.join(name));
    let (quota, period) = match read("cpu.max") {
        // The content is "150000 100000", or "max 100000" without a quota.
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

fn used(dir: &Path) -> Option<Duration> {
    if let Some(micros) = field(dir, "cpu.stat", &["usage_usec"]) {
        return Some(Duration::from_micros(micros));
    }
    number(dir, &["cpuacct.usage"]).map(Duration::from_nanos)
}

/// Returns the size of the inactive page cache, which the kernel frees when memory is needed.
fn reclaimable(dir: &Path) -> u64 {
    let names = ["total_inactive_file", "inactive_file"];
    field(dir, "memory.stat", &names).unwrap_or_default()
}

/// Returns the number in the first of these files that exists, or `None` if it contains "max".
fn number(dir: &Path, names: &[&str]) -> Option<u64> {
    let read = |name: &&str| fs::read_to_string(dir.join(name)).ok();
    names.iter().find_map(read)?.trim().parse().ok()
}

/// Returns the value of the first of these keys that a file contains.
fn field(dir: &Path, file: &str, names: &[&str]) -> Option<u64> {
    let text = fs::read_to_string(dir.join(file)).ok()?;
    let find = |name: &&str| {
        let mut lines = text.lines().filter_map(|line| line.split_once(' '));
        lines.find_map(|(known, number)| (known == *name).then(|| number.trim().parse().ok())?)
    };
    names.iter().find_map(find)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Creates a fake root directory with these files, and reads its cgroups.
    fn machine(files: &[(&str, &str)]) -> (tempfile::TempDir, OwnCgroups) {
        let root = tempfile::tempdir().unwrap();
        for (path, text) in files {
            let path = root.path().join(path);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        }
        let own = OwnCgroups::below(root.path());
        (root, own)
    }

    fn cpus(own: &OwnCgroups) -> Vec<f64> {
        own.quotas().iter().map(|quota| quota.cpus).collect()
    }

    #[test]
    fn v2_applies_limits_of_ancestors() {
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
        assert_eq!(cpus(&own), [2.0]);
        assert_eq!(own.free_memory(), Some((0.2, 200)));
        let mut before = own.quotas();
        before[0].used -= Duration::from_secs(3);
        let busy = own.quotas()[0].busy_since(&before, Duration::from_secs(2));
        assert_eq!(busy, Some(0.75));
    }

    #[test]
    fn v1_container_sees_its_cgroup_at_the_mount_point() {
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
        assert_eq!(cpus(&own), [0.5, 1.5]);
        let used: Vec<Duration> = own.quotas().iter().map(|quota| quota.used).collect();
        assert_eq!(used, [5, 7].map(Duration::from_nanos));
        assert_eq!(own.free_memory(), Some((0.25, 100)));
    }

    #[test]
    fn no_cgroups_means_no_limits() {
        let (_root, own) = machine(&[]);
        assert_eq!((cpus(&own).len(), own.free_memory()), (0, None));
    }
}
