//! What lies behind an accepted finding: one that ends many trials early hides others. The part of the plans that it
//! never comes without is left out to see them.

use std::collections::{BTreeSet, HashSet};

use keyquake_operator::Call;
use keyquake_trials::{TrialRecord, is_outcome};

use super::common::OCCURRENCES_MIN;
use super::tracked::TrackedFinding;

/// A part of the plans counts if trials without it would have shown the finding with this probability.
const SURE: f64 = 0.95;
/// No finding is taken to come more often than this: few trials show little.
const MOST_OFTEN: f64 = 0.9;
/// Entries between snapshots of a trial that takes none.
const NO_SNAPSHOTS: u64 = 100_000;

/// A feature of plans that a finding never comes without.
pub struct Companion {
    pub feature: String,
    /// Trials with the feature, and those of them that show the finding.
    with: (usize, usize),
    /// Trials without the feature: none of them shows the finding.
    without: usize,
}

/// The likeliest companion of a finding among the trials of its store.
pub fn companion(finding: &TrackedFinding, trials: &[&TrialRecord]) -> Option<Companion> {
    // Those of other machines may lack their features.
    let trials = trials.iter().filter(|trial| !trial.features.is_empty());
    let trials: Vec<&TrialRecord> = trials.copied().collect();
    let ids: HashSet<&String> = finding.trials.iter().collect();
    let shows = |trial: &&&TrialRecord| ids.contains(&trial.id);
    let showing: Vec<&&TrialRecord> = trials.iter().filter(shows).collect();
    if showing.len() < OCCURRENCES_MIN {
        return None;
    }
    let mut common: BTreeSet<&str> = showing.first()?.features.iter().collect();
    common.retain(|feature| {
        let is_everywhere = showing.iter().all(|trial| trial.features.contains(feature));
        is_everywhere && !is_outcome(feature) && advice(feature).is_some()
    });
    let companions = common.into_iter().map(|feature| {
        let with = trials
            .iter()
            .filter(|trial| trial.features.contains(feature))
            .count();
        Companion {
            feature: feature.to_owned(),
            with: (with, showing.len()),
            without: trials.len() - with,
        }
    });
    let sure = companions.filter(|one| one.chance() < 1.0 - SURE);
    sure.min_by(|one, other| one.chance().total_cmp(&other.chance()))
}

impl Companion {
    /// The probability that the trials without the feature would miss the finding if it came as often there.
    fn chance(&self) -> f64 {
        let (with, shown) = self.with;
        let rate = (shown as f64 / with.max(1) as f64).min(MOST_OFTEN);
        (1.0 - rate).powi(self.without as i32)
    }
}

/// How a campaign file looks behind a finding.
pub fn look_behind(finding: &TrackedFinding, trials: &[TrialRecord]) -> Option<String> {
    if finding.trials.len() < OCCURRENCES_MIN {
        return None;
    }
    let shortest = trials.iter().find(|trial| trial.id == finding.shortest)?;
    let same_store = trials
        .iter()
        .filter(|trial| trial.system == shortest.system);
    let trials: Vec<&TrialRecord> = same_store.filter(|trial| trial.note.counts).collect();
    if let Some(companion) = companion(finding, &trials) {
        let (with, shown) = companion.with;
        return Some(format!(
            "it came in {shown} of {with} trials with `{}`, and in none of {} without: to see what is behind it, {}",
            companion.feature,
            companion.without,
            advice(&companion.feature)?
        ));
    }
    let entries = |feature: &str| feature.strip_prefix("snapshots ")?.parse::<u64>().ok();
    let takes_none = |trial: &&TrialRecord| {
        let mut entries = trial.features.iter().filter_map(entries);
        entries.any(|entries| entries >= NO_SNAPSHOTS)
    };
    (!trials.iter().any(takes_none)).then(|| {
        format!(
            "no part of the plans explains it so far, and every trial took snapshots: `snapshot-every = \
             [{NO_SNAPSHOTS}]` in [combine] tells whether it needs them"
        )
    })
}

/// The change of a campaign file that leaves a feature out; `None` if the file can't name it.
fn advice(feature: &str) -> Option<String> {
    let (kind, word) = feature.split_once(' ')?;
    let from = |list: &str, word: &str| format!("leave `{word}` out of `{list}` in [combine]");
    Some(match kind {
        "fault" => from("faults", word),
        "step" if Call::ALL.iter().any(|call| call.to_string() == word) => {
            format!("write `without = [\"{word}\"]` into [combine]")
        }
        "step" => from("faults", "operator"),
        "encryption" | "release" | "nodes" | "runtime" => from(kind, word),
        "workload" => from("workload", word.split(' ').next()?),
        "snapshots" => format!("write `snapshot-every = [{NO_SNAPSHOTS}]` into [combine]"),
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::super::tracked::findings;
    use super::super::tracked::tests::trial;
    use super::*;

    fn with(id: usize, features: &[&str], found: &[&str]) -> TrialRecord {
        TrialRecord {
            features: features.iter().collect(),
            ..trial(&id.to_string(), found)
        }
    }

    #[test]
    fn what_a_finding_never_comes_without_is_to_be_left_out() {
        let both = ["nodes 3", "step rotate-raft", "snapshots 500"];
        let shown = (0..4).map(|id| with(id, &both, &["lost"]));
        let clean = (4..8).map(|id| with(id, &["nodes 3", "fault kill", "snapshots 500"], &[]));
        let trials: Vec<TrialRecord> = shown.chain(clean).collect();
        let finding = &findings(trials.iter())[0];
        let told = look_behind(finding, &trials).unwrap();
        assert!(
            told.contains("4 of 4 trials with `step rotate-raft`, and in none of 4"),
            "{told}"
        );
        assert!(
            told.ends_with("write `without = [\"rotate-raft\"]` into [combine]"),
            "{told}"
        );
        let once = &trials[3..];
        let finding = &findings(once.iter())[0];
        assert_eq!(look_behind(finding, once), None);
        assert!(companion(finding, &Vec::from_iter(once)).is_none());
        // Two trials may miss a finding of this rate by chance.
        let few: Vec<TrialRecord> = trials[..5].to_vec();
        let told = look_behind(&findings(few.iter())[0], &few).unwrap();
        assert!(told.contains("snapshot-every = [100000]"), "{told}");
    }
}
