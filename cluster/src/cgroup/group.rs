//! Sets the limits of a node's cgroup and reads how often they were hit.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use super::parent::Version;
use super::{CgroupError, NodeResources};

/// The period of the CPU quota, in microseconds.
const PERIOD: u64 = 100_000;
/// The smallest quota per period that the kernel accepts.
const QUOTA_MIN: u64 = 1_000;
/// The number of bytes of swap that a node may use on top of its memory limit. It is tiny so that the node cannot evade
/// the limit by swapping.
const SWAP: u64 = 1 << 20;
/// cgroup v1 reports "no limit" as a very large number. Any value at or above this threshold is treated as no limit.
const ALL_MEMORY: u64 = 1 << 60;

/// The cgroup of one node. With cgroup v2, both directories are the same.
#[derive(Clone, Debug)]
pub(crate) struct Group {
    pub(super) version: Version,
    pub(super) cpu: PathBuf,
    pub(super) memory: PathBuf,
}

impl Group {
    /// Opens the `cgroup.procs` files. A process joins the cgroup by writing `0` to each of them.
    pub(crate) fn entry_files(&self) -> Result<Vec<fs::File>, CgroupError> {
        let mut dirs = vec![&self.cpu, &self.memory];
        dirs.dedup();
        let open = |dir: &&PathBuf| {
            let path = dir.join("cgroup.procs");
            let opened = fs::OpenOptions::new().write(true).open(&path);
            opened.map_err(|source| CgroupError::Io {
                what: "open",
                path,
                source,
            })
        };
        dirs.iter().map(open).collect()
    }

    /// Sets or removes the CPU limit, in cores. Returns the limit as read back from the kernel.
    pub(crate) fn limit_cpu(&self, cores: Option<f64>) -> Result<Option<f64>, CgroupError> {
        let quota = cores.map(|cores| ((cores * PERIOD as f64) as u64).max(QUOTA_MIN));
        match self.version {
            Version::One => {
                write(&self.cpu.join("cpu.cfs_period_us"), &PERIOD.to_string())?;
                let quota = quota.map_or("-1".to_owned(), |quota| quota.to_string());
                write(&self.cpu.join("cpu.cfs_quota_us"), &quota)?;
            }
            Version::Two => {
                let quota = quota.map_or("max".to_owned(), |quota| quota.to_string());
                write(&self.cpu.join("cpu.max"), &format!("{quota} {PERIOD}"))?;
            }
        }
        self.cores()
    }

    /// Sets or removes the memory limit, in bytes. Setting a limit also restricts swap to almost zero. Returns the
    /// limit as read back from the kernel.
    pub(crate) fn limit_memory(&self, bytes: Option<u64>) -> Result<Option<u64>, CgroupError> {
        let file = |name: &str| self.memory.join(name);
        match self.version {
            Version::One => {
                let text = |more: u64| {
                    bytes.map_or("-1".to_owned(), |bytes| {
                        bytes.saturating_add(more).to_string()
                    })
                };
                let plain = (file("memory.limit_in_bytes"), text(0));
                // Set the memory+swap limit slightly above the memory limit. If the two were equal, the kernel would
                // count limit hits in the memory+swap counter, which this code does not read.
                let with_swap = (file("memory.memsw.limit_in_bytes"), text(SWAP));
                // The order matters because the kernel rejects a memory+swap limit below the memory limit.
                let order = match bytes {
                    Some(_) => [plain, with_swap],
                    None => [with_swap, plain],
                };
                for (path, text) in order.iter().filter(|(path, _)| path.exists()) {
                    write(path, text)?;
                }
            }
            Version::Two => {
                let swap = file("memory.swap.max");
                if swap.exists() {
                    write(&swap, bytes.map_or("max", |_| "0"))?;
                }
                let text = bytes.map_or("max".to_owned(), |bytes| bytes.to_string());
                write(&file("memory.max"), &text)?;
            }
        }
        self.bytes()
    }

    pub(crate) fn allowance(&self) -> Result<NodeResources, CgroupError> {
        let (used, reached) = match self.version {
            Version::One => (
                number(&self.memory.join("memory.usage_in_bytes"))?,
                number(&self.memory.join("memory.failcnt"))?,
            ),
            Version::Two => (
                number(&self.memory.join("memory.current"))?,
                entry(&self.memory.join("memory.events"), "max")?,
            ),
        };
        Ok(NodeResources {
            cores: self.cores()?,
            throttled: entry(&self.cpu.join("cpu.stat"), "nr_throttled")?,
            memory: self.bytes()?,
            used,
            reached,
        })
    }

    /// Returns the number of processes in the cgroup that the OOM killer has killed.
    pub(crate) fn oom_kills(&self) -> Result<u64, CgroupError> {
        let file = match self.version {
            Version::One => "memory.oom_control",
            Version::Two => "memory.events",
        };
        entry(&self.memory.join(file), "oom_kill")
    }

    fn cores(&self) -> Result<Option<f64>, CgroupError> {
        let (quota, period) = match self.version {
            Version::One => (
                read(&self.cpu.join("cpu.cfs_quota_us"))?,
                read(&self.cpu.join("cpu.cfs_period_us"))?,
            ),
            Version::Two => {
                let text = read(&self.cpu.join("cpu.max"))?;
                let (quota, period) = text.split_once(' ').unwrap_or((&text, "100000"));
                (quota.to_owned(), period.to_owned())
            }
        };
        // `-1` and `max` mean no limit.
        let share = quota.parse::<u64>().ok().zip(period.parse::<u64>().ok());
        Ok(share.map(|(quota, period)| quota as f64 / period as f64))
    }

    fn bytes(&self) -> Result<Option<u64>, CgroupError> {
        let text = match self.version {
            Version::One => read(&self.memory.join("memory.limit_in_bytes"))?,
            Version::Two => read(&self.memory.join("memory.max"))?,
        };
        Ok(text.parse().ok().filter(|&bytes| bytes < ALL_MEMORY))
    }
}

fn read(path: &Path) -> Result<String, CgroupError> {
    let text = fs::read_to_string(path).map_err(|source| CgroupError::Io {
        what: "read",
        path: path.to_owned(),
        source,
    })?;
    Ok(text.trim().to_owned())
}

fn write(path: &Path, text: &str) -> Result<(), CgroupError> {
    fs::write(path, text).map_err(|source| CgroupError::Io {
        what: "write to",
        path: path.to_owned(),
        source,
    })
}

fn unexpected(path: &Path, text: &str) -> CgroupError {
    CgroupError::Io {
        what: "parse",
        path: path.to_owned(),
        source: io::Error::new(
            io::ErrorKind::InvalidData,
            format!("unexpected content {text:?}"),
        ),
    }
}

fn number(path: &Path) -> Result<u64, CgroupError> {
    let text = read(path)?;
    text.parse().map_err(|_| unexpected(path, &text))
}

/// Reads the value of the key `key` from a file of `key value` lines.
fn entry(path: &Path, key: &str) -> Result<u64, CgroupError> {
    let text = read(path)?;
    let mut lines = text.lines().filter_map(|line| line.split_once(' '));
    lines
        .find_map(|(name, value)| (name == key).then(|| value.trim().parse().ok())?)
        .ok_or_else(|| unexpected(path, &text))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// cgroup v2 has different files than v1 and reports a limit exactly as it was written.
    #[test]
    fn reads_and_writes_cgroup_v2_files() {
        let dir = tempfile::tempdir().unwrap();
        let put = |name: &str, text: &str| fs::write(dir.path().join(name), text).unwrap();
        put("cpu.max", "max 100000\n");
        put(
            "cpu.stat",
            "usage_usec 5\nnr_periods 9\nnr_throttled 7\nthrottled_usec 3\n",
        );
        put("memory.max", "max\n");
        put("memory.swap.max", "max\n");
        put("memory.current", "4096\n");
        put(
            "memory.events",
            "low 0\nhigh 0\nmax 12\noom 1\noom_kill 2\noom_group_kill 0\n",
        );
        let group = Group {
            version: Version::Two,
            cpu: dir.path().into(),
            memory: dir.path().into(),
        };
        let before = NodeResources {
            cores: None,
            throttled: 7,
            memory: None,
            used: 4096,
            reached: 12,
        };
        assert_eq!(group.allowance().unwrap(), before);
        assert_eq!(group.oom_kills().unwrap(), 2);
        assert_eq!(group.limit_cpu(Some(0.05)).unwrap(), Some(0.05));
        assert_eq!(group.limit_memory(Some(1 << 20)).unwrap(), Some(1 << 20));
        let read = |name: &str| fs::read_to_string(dir.path().join(name)).unwrap();
        assert_eq!(read("cpu.max"), "5000 100000");
        assert_eq!(
            (read("memory.max"), read("memory.swap.max")),
            ("1048576".into(), "0".into())
        );
        assert_eq!(group.limit_cpu(None).unwrap(), None);
        assert_eq!(group.limit_memory(None).unwrap(), None);
        assert_eq!(
            (read("memory.max"), read("memory.swap.max")),
            ("max".into(), "max".into())
        );
        put("memory.events", "low 0\n");
        let error = group.oom_kills().unwrap_err().to_string();
        assert!(error.contains("memory.events"), "{error}");
    }
}
