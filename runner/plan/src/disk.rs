//! The size of the nodes' disks, in the format that plans use: `256MiB`.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::size;

const UNITS: [(&str, u64); 3] = [("GiB", 1 << 30), ("MiB", 1 << 20), ("KiB", 1 << 10)];
/// The minimum disk size. A store needs some space to start.
const LEAST: u64 = 1 << 20;
/// The space for a node's data on a disk of the default size.
const DATA_BYTES: u64 = 128 << 20;
/// The space that a store may preallocate for the log of each Raft group: two segments of 64 MiB.
const LOG_BYTES: u64 = 128 << 20;

/// The size of a node's disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct DiskSize(u64);

impl DiskSize {
    /// Returns the size used with `--faults full-disk`, where there is no plan file to set one. `logs` is the number of
    /// Raft logs for which each node preallocates space.
    pub(crate) fn for_logs(logs: u16) -> DiskSize {
        DiskSize(DATA_BYTES + LOG_BYTES * u64::from(logs))
    }

    /// Returns the size in bytes.
    pub fn bytes(self) -> u64 {
        self.0
    }
}

impl FromStr for DiskSize {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        // A plan is written in whole KiB, and must be read back unchanged.
        size::parse(text)
            .filter(|&bytes| bytes >= LEAST)
            .map(|bytes| DiskSize(bytes - bytes % 1024))
            .ok_or_else(|| {
                format!("invalid disk size {text:?}; expected at least 1MiB, such as \"256MiB\"")
            })
    }
}

impl TryFrom<String> for DiskSize {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        text.parse()
    }
}

impl From<DiskSize> for String {
    fn from(size: DiskSize) -> String {
        size.to_string()
    }
}

impl fmt::Display for DiskSize {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let exact_unit = UNITS
            .into_iter()
            .find(|(_, bytes)| self.0.is_multiple_of(*bytes));
        let (unit, bytes) = exact_unit.unwrap_or(("KiB", 1 << 10));
        write!(f, "{}{unit}", self.0 / bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Plan;

    #[test]
    fn sizes_round_trip() {
        for text in ["256MiB", "1GiB", "1536KiB"] {
            assert_eq!(text.parse::<DiskSize>().unwrap().to_string(), text);
        }
        assert_eq!("2048KiB".parse::<DiskSize>().unwrap().to_string(), "2MiB");
        assert_eq!("1.5MB".parse::<DiskSize>(), "1464KiB".parse());
        for text in ["256", "0MiB", "1KiB", "x", "-1MiB", "99999999999GiB"] {
            let error = text.parse::<DiskSize>().unwrap_err();
            assert!(error.contains("invalid disk size"), "{error}");
        }
    }

    #[test]
    fn full_disk_requires_a_disk_size() {
        let plan = |disk: &str| {
            Plan::parse(&format!(
                "format = 1\nseed = 1\ntime = \"9s\"\n\
                 faults = [{{ at = \"1s\", for = \"1s\", fault = \"full-disk\", target = \"n1\" }}]\n\
                 [cluster]\nsystem = \"reference\"\nnodes = 3\n{disk}\n\
                 [[workloads]]\nname = \"register\"\n"
            ))
        };
        let error = plan("").unwrap_err().to_string();
        assert!(error.contains("disk = \"256MiB\""), "{error}");
        let sized = plan("disk = \"64MiB\"").unwrap();
        assert_eq!(sized.cluster.disk.unwrap().bytes(), 64 << 20);
        assert!(sized.to_toml().unwrap().contains("disk = \"64MiB\""));
        let error = format!("{:#}", plan("disk = \"64\"").unwrap_err());
        assert!(error.contains("invalid disk size"), "{error}");
    }
}
