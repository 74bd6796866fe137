//! Plans that a campaign repeats between random trials.

use std::path::PathBuf;

use anyhow::ensure;
use keyquake_findings::stable_hash;
use keyquake_plan::Plan;
use keyquake_trials::Shard;

use super::file::CampaignFile;

/// The plans of a campaign, with their turns.
pub struct FixedTrials {
    pub all: Vec<FixedTrial>,
    pub shard: Shard,
    /// Trials of this shard that were begun.
    pub begun: u32,
}

pub struct FixedTrial {
    pub plan: Plan,
    pub file: PathBuf,
    pub every: usize,
    /// Trials of all shards that were begun since the plan's last one.
    since: usize,
}

/// The plans of a campaign file, which come before the first random trial.
pub fn fixed_trials(file: &CampaignFile) -> anyhow::Result<Vec<FixedTrial>> {
    let mut trials = Vec::new();
    for fixed in &file.plans {
        let plan = Plan::read(&fixed.file)?;
        ensure!(
            plan.cluster.system == file.system,
            "the plan {} is for {}, and the campaign for {}",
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
    /// The plan of the next trial, if one is due. Called once for each trial. Shards take turns without speaking to each
    /// other: each knows what is due for all of them, and takes a place that changes from round to round.
    pub fn due(&mut self) -> Option<&FixedTrial> {
        let shards = self.shard.total();
        let shift = stable_hash(&self.begun.to_le_bytes()) % u64::from(shards);
        self.begun += 1;
        let place = (u64::from(self.shard.number()) + shift) % u64::from(shards);
        let round: Vec<Option<usize>> = (0..shards).map(|_| self.due_for_all()).collect();
        self.all.get(round[place as usize]?)
    }

    /// The position of the plan that is due next, on whichever shard.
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

    /// The order in which a shard runs the plans a and b, of which each has to come once in so many trials.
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
            begun: 0,
        };
        let due = (0..trials).map(|_| {
            let due = fixed.due();
            due.map_or("-".to_owned(), |due| due.file.display().to_string())
        });
        due.collect()
    }

    #[test]
    fn each_comes_as_often_as_it_must() {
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
