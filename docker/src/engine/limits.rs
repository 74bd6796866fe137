//! CPU and memory limits of containers.

use bollard::models::{ContainerUpdateBody, HostConfig};
use bollard::query_parameters::StatsOptions;
use futures_util::StreamExt;
use keyquake_cluster::NodeResources;

use super::{Engine, refused};
use crate::error::DockerError;

/// The period of the CPU quota, in microseconds.
const PERIOD: i64 = 100_000;
/// A limit larger than any host's memory. Setting such a limit is the only way to remove one through the engine API.
const ALL_MEMORY: i64 = 1 << 50;

/// The number of bytes of swap that a node may use on top of its memory limit. It is tiny so that the node cannot evade
/// the limit by swapping.
const SWAP: i64 = 1 << 20;
/// The name of the memory statistic that counts pages scanned for reclaim. With cgroup v2, the engine does not report
/// how often the memory limit was hit, so this statistic is used instead.
const RECLAIMED: &str = "pgscan";

/// The limits of a container. `None` means unlimited.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct Limits {
    pub(crate) cores: Option<f64>,
    /// The memory limit in bytes. Setting a limit also restricts swap to almost zero.
    pub(crate) memory: Option<u64>,
}

impl Limits {
    fn quota(self) -> i64 {
        // The kernel rejects quotas below a hundredth of a core.
        self.cores
            .map_or(-1, |cores| ((cores * PERIOD as f64) as i64).max(1_000))
    }

    fn memory(self) -> i64 {
        self.memory
            .and_then(|bytes| i64::try_from(bytes).ok())
            .map_or(ALL_MEMORY, |bytes| bytes.min(ALL_MEMORY))
    }

    /// Returns the memory+swap limit, which is slightly above the memory limit. If the two were equal, cgroup v1 would
    /// count limit hits in a file that engines do not read.
    fn with_swap(self) -> i64 {
        let memory = self.memory();
        (memory + SWAP).min(ALL_MEMORY)
    }

    pub(super) fn of_new(self, host: &mut HostConfig) {
        if self.cores.is_some() {
            host.cpu_period = Some(PERIOD);
            host.cpu_quota = Some(self.quota());
        }
        if self.memory.is_some() {
            host.memory = Some(self.memory());
            host.memory_swap = Some(self.with_swap());
        }
    }
}

impl Engine {
    /// Sets a container's CPU limit, then reads it back and returns it.
    pub(crate) async fn limit_cores(
        &self,
        id: &str,
        limits: Limits,
    ) -> Result<Option<f64>, DockerError> {
        let body = ContainerUpdateBody {
            cpu_period: Some(PERIOD),
            cpu_quota: Some(limits.quota()),
            ..Default::default()
        };
        let updated = self.docker.update_container(id, body).await;
        updated.map_err(refused(|| "limit the container's CPU time".into()))?;
        self.cores(id).await
    }

    /// Sets the memory limit of a running or stopped container.
    pub(crate) async fn limit_memory(&self, id: &str, limits: Limits) -> Result<(), DockerError> {
        let body = ContainerUpdateBody {
            memory: Some(limits.memory()),
            memory_swap: Some(limits.with_swap()),
            ..Default::default()
        };
        let updated = self.docker.update_container(id, body).await;
        updated.map_err(refused(|| "limit the container's memory".into()))
    }

    /// Returns a container's limits and how often it has hit them since its last start.
    pub(crate) async fn allowance(&self, id: &str) -> Result<NodeResources, DockerError> {
        let options = StatsOptions {
            stream: false,
            one_shot: true,
        };
        let stats = self
            .docker
            .stats(id, Some(options))
            .next()
            .await
            .transpose()
            .map_err(refused(|| "read the container's resource usage".into()))?
            .unwrap_or_default();
        let throttling = stats.cpu_stats.and_then(|cpu| cpu.throttling_data);
        let memory = stats.memory_stats.unwrap_or_default();
        let limit = memory.limit.filter(|&bytes| bytes < ALL_MEMORY as u64);
        Ok(NodeResources {
            cores: self.cores(id).await?,
            throttled: throttling
                .and_then(|data| data.throttled_periods)
                .unwrap_or_default(),
            memory: limit,
            used: memory.usage.unwrap_or_default(),
            reached: memory.failcnt.unwrap_or_default()
                + memory
                    .stats
                    .and_then(|counts| counts.get(RECLAIMED).copied())
                    .unwrap_or_default(),
        })
    }

    /// Returns the CPU limit that the engine has stored, in cores.
    async fn cores(&self, id: &str) -> Result<Option<f64>, DockerError> {
        let result = self
            .docker
            .inspect_container(id, None)
            .await
            .map_err(refused(|| "read the container's limits".into()))?;
        let host = result.host_config.unwrap_or_default();
        let period = host.cpu_period.filter(|period| *period > 0);
        let quota = host.cpu_quota.filter(|quota| *quota > 0);
        Ok(quota
            .zip(period)
            .map(|(quota, period)| quota as f64 / period as f64))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn converts_limits_to_engine_units() {
        let limits = Limits {
            cores: Some(0.25),
            memory: Some(64 << 20),
        };
        assert_eq!((limits.quota(), limits.memory()), (25_000, 64 << 20));
        let none = Limits::default();
        assert_eq!((none.quota(), none.memory()), (-1, ALL_MEMORY));
    }
}
