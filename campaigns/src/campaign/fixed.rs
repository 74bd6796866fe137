//! Fixed plans that a campaign runs periodically between random trials.

use std::path::PathBuf;

use anyhow::ensure;
use keyquake_findings::stable_hash;
use keyquake_plan::Plan;
use keyquake_trials::Shard;

use super::file::CampaignFile;

/// The fixed plans of a campaign, and their schedule.
pub struct FixedTrials {
    pub all: Vec<FixedTrial>,
    pub shard: Shard,
    /// The number of trials that this shard has started.
    pub started: u32,
}

pub struct FixedTrial {
    pub plan: Plan,
    pub file: PathBuf,
    pub every: usize,
    /// The number of trials that all shards have started since this plan last ran.
    since: usize,
}

/// Reads the fixed plans of a campaign file, and schedules them to run before the first random trial.
pub fn fixed_trials(file: &CampaignFile) -> anyhow::Result<Vec<FixedTrial>> {
    let mut trials = Vec::new();
    for fixed in &file.plans {
        let plan = file.read_plan(fixed)?;
        ensure!(
            plan.cluster.system == file.system,
            "the plan {} is for {}, but the campaign is for {}",
            fixed.file.display(),
            plan.cluster.system,
            file.system
        );
        trials.push(FixedTrial {
            plan,
            file: fixed.file.clone(),
            every: fixed.every,
            since: fixed.every,
        });
    }
    Ok(trials)
}

impl FixedTrials {
    /// Returns the fixed plan for the next trial, if one is due. Call this once per trial.
    ///
    /// Shards divide the fixed plans among themselves without communicating, because they all compute the same
    /// schedule. Each call computes one trial for every shard, and returns the one at this shard's position. The
    /// positions are shifted pseudo-randomly on each call, so that the fixed plans don't always go to the same shard.
    pub fn due(&mut self) -> Option<&FixedTrial> {
        let shards = self.shard.total();
        let shift = stable_hash(&self.started.to_le_bytes()) % u64::from(shards);
        self.started += 1;
        let index = (u64::from(self.shard.number()) + shift) % u64::from(shards);
        let round: Vec<Option<usize>> = (0..shards).map(|_| self.due_for_all()).collect();
        self.all.get(round[index as usize]?)
    }

    /// Advances the schedule that all shards share by one trial, and returns the index of the plan that is due, if any.
    fn due_for_all(&mut self) -> Option<usize> {
        let is_due = |trial: &FixedTrial| trial.since + 1 >= trial.every;
        let due = self.all.iter().position(is_due);
        self.all.iter_mut().for_each(|trial| trial.since += 1);
        self.all[due?].since = 0;
        due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the order in which a shard runs the plans `a` and `b`, given their intervals. A random trial is `-`.
    fn order(shard: &str, every: [usize; 2], trials: usize) -> String {
        let text = "format = 1\nseed = 1\ntime = \"9s\"\n[cluster]\nsystem = \"reference\"\nnodes = 3\n\
                    [[workloads]]\nname = \"register\"\n";
        let trial = |file: &str, every| FixedTrial {
            plan: Plan::parse(text).unwrap(),
            file: file.into(),
            every,
            since: every,
        };
        let mut fixed = FixedTrials {
            all: vec![trial("a", every[0]), trial("b", every[1])],
            shard: shard.parse().unwrap(),
            started: 0,
        };
        let due = (0..trials).map(|_| {
            let due = fixed.due();
            due.map_or("-".to_owned(), |due| due.file.display().to_string())
        });
        due.collect()
    }

    #[test]
    fn plans_run_at_their_intervals() {
        assert_eq!(order("1/1", [3, 4], 12), "ab-a-ba--ab-");
    }

    #[test]
    fn shards_take_turns() {
        let [one, other] = ["1/2", "2/2"].map(|shard| order(shard, [4, 4], 16));
        for round in 0..16 {
            let both = [&one[round..=round], &other[round..=round]];
            let is_right = match round % 2 {
                0 => both == ["a", "b"] || both == ["b", "a"],
                _ => both == ["-", "-"],
            };
            assert!(is_right, "{one} {other}");
        }
        assert!(one.contains('a') && one.contains('b'), "{one}");
    }
}
