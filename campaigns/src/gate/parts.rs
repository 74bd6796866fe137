//! Splits a gate into shards. Each trial is assigned to one shard, and all shards take about the same time.

use std::cmp::Reverse;
use std::time::Duration;

use keyquake_trials::Shard;

use super::log::RANDOM;
use super::plans::GatePlan;
use crate::campaign::nightly::TRIAL_OVERHEAD;

/// Returns the trials that are assigned to a shard. Every random trial is assumed to have the duration `random`,
/// because hosts may generate different plans but must compute the same assignment.
pub fn of_shard(trials: Vec<GatePlan>, shard: Shard, random: Duration) -> Vec<GatePlan> {
    let times = trials.iter().map(|trial| match trial.name.as_str() {
        RANDOM => random,
        _ => trial.plan.time,
    });
    let owners = owners(&times.collect::<Vec<_>>(), shard.total());
    let trials = trials.into_iter().zip(owners);
    let own = trials.filter(|(_, owner)| *owner == shard.number());
    own.map(|(trial, _)| trial).collect()
}

/// Returns the shard number for each trial. Trials are assigned longest first, each to the least loaded shard.
fn owners(times: &[Duration], shards: u32) -> Vec<u32> {
    // If there are more shards than trials, the extra shards stay idle.
    let mut work = vec![Duration::ZERO; times.len().min(shards as usize)];
    let mut longest_first: Vec<usize> = (0..times.len()).collect();
    longest_first.sort_by_key(|at| Reverse(times[*at]));
    let mut owners = vec![0; times.len()];
    for at in longest_first {
        let least = (0..work.len())
            .min_by_key(|shard| work[*shard])
            .expect("there is at least one shard if there are trials");
        work[least] += times[at] + TRIAL_OVERHEAD;
        owners[at] = least as u32 + 1;
    }
    owners
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn assigns_each_trial_once_and_balances_shards() {
        let times: Vec<Duration> = (1..=40).map(|n| Duration::from_secs(n * 5)).collect();
        let owners = owners(&times, 8);
        let work = |shard: u32| -> u64 {
            let own = times
                .iter()
                .zip(&owners)
                .filter(|(_, owner)| **owner == shard);
            own.map(|(time, _)| (*time + TRIAL_OVERHEAD).as_secs())
                .sum()
        };
        let work: Vec<u64> = (1..=8).map(work).collect();
        let all: Duration = times.iter().map(|time| *time + TRIAL_OVERHEAD).sum();
        assert_eq!(work.iter().sum::<u64>(), all.as_secs());
        let most = *work.iter().max().unwrap() as f64;
        assert!(most < 1.05 * all.as_secs_f64() / 8.0, "{work:?}");
    }

    #[test]
    fn extra_shards_stay_idle() {
        let times = [Duration::from_secs(5), Duration::from_secs(9)];
        assert_eq!(owners(&times, u32::MAX), [2, 1]);
        assert!(owners(&[], 3).is_empty());
    }
}
