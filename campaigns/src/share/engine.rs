//! Determines the shard and the job from the environment variables that job schedulers set.

use anyhow::{Context, bail, ensure};
use keyquake_trials::Shard;

/// The variable with the number of shards, for schedulers that do not provide it.
const SHARDS: &str = "KEYQUAKE_SHARDS";

/// Reads the environment variables that job schedulers set.
pub struct SchedulerVariables<V>(V);

impl SchedulerVariables<fn(&str) -> Option<String>> {
    pub fn of_this_process() -> Self {
        SchedulerVariables(|name| std::env::var(name).ok())
    }
}

impl<V: Fn(&str) -> Option<String>> SchedulerVariables<V> {
    fn value(&self, name: &str) -> Option<String> {
        (self.0)(name).filter(|value| !value.is_empty())
    }

    fn number(&self, name: &str) -> anyhow::Result<Option<u32>> {
        let parse = |text: String| {
            let number = text.trim().parse::<u32>();
            number.with_context(|| format!("{name} is {text:?}, which is not a valid shard number"))
        };
        self.value(name).map(parse).transpose()
    }

    /// Returns the shard and the variable that specifies it. Returns `None` if there is no scheduler, or if this
    /// process is the only one in its job.
    pub fn shard(&self) -> anyhow::Result<Option<(Shard, &'static str)>> {
        let slurm = "SLURM_ARRAY_TASK_ID";
        if let Some(index) = self.number(slurm)? {
            let total = self.number("SLURM_ARRAY_TASK_COUNT")?.unwrap_or(1);
            let first = self.number("SLURM_ARRAY_TASK_MIN")?.unwrap_or(1);
            let step = self.number("SLURM_ARRAY_TASK_STEP")?.unwrap_or(1).max(1);
            // A zero-based job array has a shard 0, which is treated as the last shard.
            let number = index.saturating_sub(first) / step + first.min(1);
            return named(slurm, number, total);
        }
        let gitlab = "CI_NODE_INDEX";
        if let (Some(index), Some(total)) = (self.number(gitlab)?, self.number("CI_NODE_TOTAL")?) {
            return named(gitlab, index, total);
        }
        let total = self.number(SHARDS)?;
        for source in ["JOB_COMPLETION_INDEX", "NOMAD_ALLOC_INDEX"] {
            match (self.number(source)?, total) {
                (None, _) => {}
                (Some(index), Some(total)) => return named(source, index, total),
                (Some(index), None) => bail!(
                    "{source} indicates that this is process {index} of a job, but the number of shards is \
                     unknown; set {SHARDS}, or pass --shard {index}/N"
                ),
            }
        }
        ensure!(
            total.is_none_or(|total| total == 1),
            "{SHARDS} indicates several shards, but the shard of this process is unknown; pass --shard K/N"
        );
        Ok(None)
    }

    /// Returns the ID of the job. It is the same for all of the job's processes, including reruns.
    pub fn job(&self) -> Option<String> {
        let ids = ["SLURM_ARRAY_JOB_ID", "CI_PIPELINE_ID", "GITHUB_RUN_ID"];
        let id = ids.into_iter().find_map(|name| self.value(name));
        // The hostname is the job's name followed by the index, as in `nightly-28391040-3`.
        let of_kubernetes = || {
            let index = self.value("JOB_COMPLETION_INDEX")?;
            let host = self.value("HOSTNAME")?;
            Some(host.strip_suffix(&format!("-{index}"))?.to_owned())
        };
        // Use Nomad's job ID only for periodic and dispatched jobs, as in `nightly/periodic-1700000000`. Other jobs
        // have the same ID every time they run.
        let of_nomad = || self.value("NOMAD_JOB_ID").filter(|id| id.contains('/'));
        id.or_else(of_kubernetes).or_else(of_nomad)
    }
}

fn named(
    source: &'static str,
    number: u32,
    total: u32,
) -> anyhow::Result<Option<(Shard, &'static str)>> {
    let shard = Shard::new(number, total);
    let shard = shard
        .with_context(|| format!("{source} does not specify a valid shard; pass --shard K/N"))?;
    Ok(Some((shard, source)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(variables: &[(&str, &str)]) -> SchedulerVariables<impl Fn(&str) -> Option<String>> {
        SchedulerVariables(|name: &str| {
            let mut given = variables.iter().filter(|(given, _)| *given == name);
            given.next().map(|(_, value)| (*value).to_owned())
        })
    }

    /// Returns the shard and the job as strings.
    fn read(variables: &[(&str, &str)]) -> (String, String) {
        let environment = of(variables);
        let shard = environment
            .shard()
            .unwrap()
            .map_or_else(String::new, |(shard, _)| shard.to_string());
        (shard, environment.job().unwrap_or_default())
    }

    #[test]
    fn reads_shard_and_job_from_each_scheduler() {
        let slurm = |id: &str, count: &str, first: &str, step: &str| {
            read(&[
                ("SLURM_ARRAY_TASK_ID", id),
                ("SLURM_ARRAY_TASK_COUNT", count),
                ("SLURM_ARRAY_TASK_MIN", first),
                ("SLURM_ARRAY_TASK_STEP", step),
                ("SLURM_ARRAY_JOB_ID", "77"),
            ])
        };
        let is = |shard: &str, id: &str| (shard.to_owned(), id.to_owned());
        assert_eq!(slurm("7", "20", "1", "1"), is("7/20", "77"));
        assert_eq!(slurm("7", "20", "0", "1"), is("7/20", "77"));
        assert_eq!(slurm("0", "20", "0", "1"), is("20/20", "77"));
        assert_eq!(slurm("14", "3", "10", "2"), is("3/3", "77"));
        let gitlab = [
            ("CI_NODE_INDEX", "2"),
            ("CI_NODE_TOTAL", "5"),
            ("CI_PIPELINE_ID", "9"),
        ];
        assert_eq!(read(&gitlab), is("2/5", "9"));
        // A job without `parallel` has no index, and a total of 1.
        assert_eq!(read(&[("CI_NODE_TOTAL", "1")]), is("", ""));
        let kubernetes = [
            ("JOB_COMPLETION_INDEX", "0"),
            ("HOSTNAME", "nightly-28391040-0"),
            (SHARDS, "4"),
        ];
        assert_eq!(read(&kubernetes), is("4/4", "nightly-28391040"));
        let nomad = [
            ("NOMAD_ALLOC_INDEX", "1"),
            ("NOMAD_JOB_ID", "nightly/periodic-17"),
            (SHARDS, "4"),
        ];
        assert_eq!(read(&nomad), is("1/4", "nightly/periodic-17"));
        assert_eq!(read(&[("GITHUB_RUN_ID", "5")]), is("", "5"));
        assert_eq!(read(&[]), is("", ""));
    }

    #[test]
    fn rejects_incomplete_shard_variables() {
        let slurm = [
            ("SLURM_ARRAY_TASK_ID", "9"),
            ("SLURM_ARRAY_TASK_COUNT", "3"),
        ];
        for (variables, why) in [
            (&[("JOB_COMPLETION_INDEX", "3")][..], "set KEYQUAKE_SHARDS"),
            (&[(SHARDS, "3")], "pass --shard K/N"),
            (&slurm, "does not specify a valid shard"),
            (&[("CI_NODE_INDEX", "many")], "not a valid shard number"),
        ] {
            let error = of(variables).shard().unwrap_err();
            assert!(format!("{error:#}").contains(why), "{error:#}");
        }
    }
}
