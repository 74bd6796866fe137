//! Finds the plan feature that an accepted finding depends on. A finding that ends many trials early masks other bugs,
//! and omitting the feature exposes those bugs.

use keyquake_operator::Call;
use keyquake_trials::{FeatureKind as Kind, Features};

use super::common::{OCCURRENCES_MIN, SharedFeature, shared_features};
use super::totals::TrialTotals;
use super::tracked::TrackedFinding;

/// The confidence needed to conclude that a finding requires a feature. The probability that all trials without the
/// feature missed the finding by chance must be below `1 - SURE`.
const SURE: f64 = 0.95;
/// An upper limit on the estimated rate of a finding, because estimates from small samples are unreliable.
const MOST_OFTEN: f64 = 0.9;
/// A snapshot interval, in entries, that is large enough to disable snapshots.
pub(crate) const NO_SNAPSHOTS: u64 = 100_000;

/// Returns the plan feature that a finding most likely requires.
pub fn companion(finding: &TrackedFinding, totals: &TrialTotals) -> Option<SharedFeature> {
    shared_features(
        &finding.features,
        finding.count,
        totals.store(&finding.system)?,
    )
    .into_iter()
    .filter(|one| advice(one.feature).is_some() && chance(one) < 1.0 - SURE)
    .min_by(|one, other| chance(one).total_cmp(&chance(other)))
}

/// Returns the probability that all trials without a feature would miss the finding if the feature had no effect on the
/// finding's rate.
fn chance(feature: &SharedFeature) -> f64 {
    let rate = (feature.shown as f64 / feature.with as f64).min(MOST_OFTEN);
    (1.0 - rate).powi(feature.without as i32)
}

/// Returns advice on changing the campaign file to expose the bugs that a finding masks.
pub fn unmasking_advice(finding: &TrackedFinding, totals: &TrialTotals) -> Option<String> {
    let store = totals
        .store(&finding.system)
        .filter(|_| finding.count >= OCCURRENCES_MIN)?;
    if let Some(companion) = companion(finding, totals) {
        let (with, shown) = (companion.with, companion.shown);
        return Some(format!(
            "the finding occurred in {shown} of {with} trials with `{}`, and in none of the {} trials without that \
             feature; to find the bugs that this finding masks, {}",
            companion.feature,
            companion.without,
            advice(companion.feature)?
        ));
    }
    let takes_none = |label| Features::from_iter([label]).snapshot_interval() >= Some(NO_SNAPSHOTS);
    (!store.features.keys().any(takes_none)).then(|| {
        format!(
            "no fault or setting is known to trigger this finding, but all trials so far had snapshots enabled; to \
             check whether it depends on them, set `snapshot-every = [{NO_SNAPSHOTS}]` in [combine]"
        )
    })
}

/// Returns the change to a campaign file that omits a feature, or `None` if the file cannot control that feature.
fn advice(feature: &str) -> Option<String> {
    let (kind, value) = Kind::split(feature)?;
    let from = |list: &str, value: &str| format!("remove `{value}` from `{list}` in [combine]");
    Some(match kind {
        Kind::Fault => from("faults", value),
        Kind::Step if Call::ALL.iter().any(|call| call.to_string() == value) => {
            format!("set `without = [\"{value}\"]` in [combine]")
        }
        Kind::Step => from("faults", "operator"),
        Kind::Encryption | Kind::Kms | Kind::Release | Kind::Nodes | Kind::Runtime => {
            from(kind.prefix(), value)
        }
        Kind::Workload => from("workload", value.split(' ').next()?),
        Kind::Snapshots => format!("set `snapshot-every = [{NO_SNAPSHOTS}]` in [combine]"),
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use keyquake_trials::TrialRecord;

    use super::super::aggregate::tests::findings;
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
        let advice_text = unmasking_advice(finding, &TrialTotals::of(&trials)).unwrap();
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
        assert_eq!(unmasking_advice(finding, &TrialTotals::of(once)), None);
        assert!(companion(finding, &TrialTotals::of(once)).is_none());
        // With so few trials, those without the feature may have missed the finding by chance.
        let few: Vec<TrialRecord> = trials[..5].to_vec();
        let advice_text =
            unmasking_advice(&findings(few.iter())[0], &TrialTotals::of(&few)).unwrap();
        assert!(
            advice_text.contains("snapshot-every = [100000]"),
            "{advice_text}"
        );
    }
}
