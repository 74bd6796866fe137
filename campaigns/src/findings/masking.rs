//! Finds the plan feature that an accepted finding depends on. A finding that ends many trials early masks other bugs,
//! and omitting the feature exposes those bugs.

use std::collections::{BTreeSet, HashSet};

use keyquake_operator::Call;
use keyquake_trials::{TrialRecord, is_outcome};

use super::common::OCCURRENCES_MIN;
use super::tracked::TrackedFinding;

/// The confidence needed to conclude that a finding requires a feature. The probability that all trials without the
/// feature missed the finding by chance must be below `1 - SURE`.
const SURE: f64 = 0.95;
/// An upper limit on the estimated rate of a finding, because estimates from small samples are unreliable.
const MOST_OFTEN: f64 = 0.9;
/// A snapshot interval, in entries, that is large enough to disable snapshots.
const NO_SNAPSHOTS: u64 = 100_000;

/// A plan feature that was present in every occurrence of a finding.
pub struct RequiredFeature {
    pub feature: String,
    /// The number of trials with the feature, and how many of them show the finding.
    with: (usize, usize),
    /// The number of trials without the feature. None of them shows the finding.
    without: usize,
}

/// Returns the plan feature that a finding most likely requires. `trials` contains the trials on the same store.
pub fn companion(finding: &TrackedFinding, trials: &[&TrialRecord]) -> Option<RequiredFeature> {
    // Records from other hosts may have no features.
    let trials: Vec<&TrialRecord> = trials
        .iter()
        .filter(|trial| !trial.features.is_empty())
        .copied()
        .collect();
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
        RequiredFeature {
            feature: feature.to_owned(),
            with: (with, showing.len()),
            without: trials.len() - with,
        }
    });
    let sure = companions.filter(|one| one.chance() < 1.0 - SURE);
    sure.min_by(|one, other| one.chance().total_cmp(&other.chance()))
}

impl RequiredFeature {
    /// Returns the probability that all trials without the feature would miss the finding if the feature had no effect
    /// on the finding's rate.
    fn chance(&self) -> f64 {
        let (with, shown) = self.with;
        let rate = (shown as f64 / with.max(1) as f64).min(MOST_OFTEN);
        (1.0 - rate).powi(self.without as i32)
    }
}

/// Returns advice on changing the campaign file to expose the bugs that a finding masks.
pub fn unmasking_advice(finding: &TrackedFinding, trials: &[TrialRecord]) -> Option<String> {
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
            "the finding occurred in {shown} of {with} trials with `{}`, and in none of the {} trials without that \
             feature; to find the bugs that this finding masks, {}",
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
            "no fault or setting is known to trigger this finding, but all trials so far had snapshots enabled; to \
             check whether it depends on them, set `snapshot-every = [{NO_SNAPSHOTS}]` in [combine]"
        )
    })
}

/// Returns the change to a campaign file that omits a feature, or `None` if the file cannot control that feature.
fn advice(feature: &str) -> Option<String> {
    let (kind, value) = feature.split_once(' ')?;
    let from = |list: &str, value: &str| format!("remove `{value}` from `{list}` in [combine]");
    Some(match kind {
        "fault" => from("faults", value),
        "step" if Call::ALL.iter().any(|call| call.to_string() == value) => {
            format!("set `without = [\"{value}\"]` in [combine]")
        }
        "step" => from("faults", "operator"),
        "encryption" | "kms" | "release" | "nodes" | "runtime" => from(kind, value),
        "workload" => from("workload", value.split(' ').next()?),
        "snapshots" => format!("set `snapshot-every = [{NO_SNAPSHOTS}]` in [combine]"),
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
    fn suggests_omitting_a_required_feature() {
        let both = ["nodes 3", "step rotate-raft", "snapshots 500"];
        let shown = (0..4).map(|id| with(id, &both, &["lost"]));
        let clean = (4..8).map(|id| with(id, &["nodes 3", "fault kill", "snapshots 500"], &[]));
        let trials: Vec<TrialRecord> = shown.chain(clean).collect();
        let finding = &findings(trials.iter())[0];
        let advice_text = unmasking_advice(finding, &trials).unwrap();
        assert!(
            advice_text.contains("4 of 4 trials with `step rotate-raft`, and in none of the 4"),
            "{advice_text}"
        );
        assert!(
            advice_text.ends_with("set `without = [\"rotate-raft\"]` in [combine]"),
            "{advice_text}"
        );
        let once = &trials[3..];
        let finding = &findings(once.iter())[0];
        assert_eq!(unmasking_advice(finding, once), None);
        assert!(companion(finding, &Vec::from_iter(once)).is_none());
        // With so few trials, those without the feature may have missed the finding by chance.
        let few: Vec<TrialRecord> = trials[..5].to_vec();
        let advice_text = unmasking_advice(&findings(few.iter())[0], &few).unwrap();
        assert!(
            advice_text.contains("snapshot-every = [100000]"),
            "{advice_text}"
        );
    }
}
