//! Finds the symptoms that are new or more frequent than in the last record. This catches the regressions that are too
//! rare for a gate, before later gates treat them as old bugs.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use keyquake_findings::Severity;
use keyquake_trials::clock;
use serde::Serialize;

use super::GateRecord;
use crate::compare::samples::{BuildSample, symptoms};
use crate::compare::symptom::Occurrences;
use crate::findings::known::KnownFindings;
use crate::gate::log::GateTrial;

/// The probability that the records of equal builds differ significantly in any symptom.
const ERROR_BUDGET: f64 = 0.02;

#[derive(Debug, Serialize)]
pub struct SymptomChange {
    pub id: String,
    pub title: String,
    pub severity: Severity,
    /// Whether the last record has the symptom under no plan.
    pub is_new: bool,
    /// Whether chance does not explain the difference.
    pub is_significant: bool,
    pub is_accepted: bool,
    /// The occurrences under the plans and forms that both records have, and that have shown the symptom.
    pub now: Occurrences,
    pub before: Occurrences,
    /// The plan and the ID of the first run with the symptom.
    pub plan: String,
    pub run: String,
}

/// Returns the changes, starting with the significant ones.
pub fn changes(before: &GateRecord, now: &GateRecord, known: &KnownFindings) -> Vec<SymptomChange> {
    let mut forms = BTreeMap::<_, [Vec<BuildSample>; 2]>::new();
    for (side, record) in [before, now].into_iter().enumerate() {
        for one in &record.trials {
            forms.entry((&one.name, &one.plan, &one.form)).or_default()[side].push(one.sample());
        }
    }
    let samples = Vec::from_iter(now.trials.iter().map(GateTrial::sample));
    let symptoms = symptoms(&samples);
    let changed = symptoms.iter().filter_map(|(at, found, violation)| {
        let (plan, sample) = (&now.trials[*at].name, &samples[*at]);
        let (mut extents, mut shares, mut is_new) = ([Vec::new(), Vec::new()], Vec::new(), true);
        for trials in forms.values() {
            let [old, new] = trials.each_ref().map(|all| {
                Vec::from_iter(all.iter().filter_map(|one| one.checked_extent(violation)))
            });
            let shown = [&old, &new].map(|extents| Occurrences::of(extents).shown);
            is_new &= shown[0] == 0;
            if shown != [0, 0] && !old.is_empty() && !new.is_empty() {
                let share = new.len() as f64 / (old.len() + new.len()) as f64;
                shares.extend(std::iter::repeat_n(share, shown[0] + shown[1]));
                extents[0].extend(old);
                extents[1].extend(new);
            }
        }
        let [before, now] = extents.map(|extents| Occurrences::of(&extents));
        let is_significant = chance_of(now.shown, &shares) <= ERROR_BUDGET / symptoms.len() as f64;
        (is_new || is_significant).then(|| SymptomChange {
            id: found.signature.id(),
            title: found.title.clone(),
            severity: found.severity,
            is_new,
            is_significant,
            is_accepted: known.accepts(found, &sample.occurrences, clock::local().date()),
            now,
            before,
            plan: plan.clone(),
            run: sample.run.clone(),
        })
    });
    let mut all = Vec::from_iter(changed);
    all.sort_by_key(|one| {
        (
            !one.is_significant,
            one.is_accepted,
            one.severity,
            Reverse(one.now.shown),
        )
    });
    all
}

/// Returns the probability that at least `least` occurrences are in the new record if both builds are equal. Each is
/// there with the probability in `shares`, which is that record's share of its plan's trials.
fn chance_of(least: usize, shares: &[f64]) -> f64 {
    let mut exactly = vec![1.0];
    for share in shares {
        exactly.push(0.0);
        for count in (0..exactly.len()).rev() {
            let fewer = count.checked_sub(1).map_or(0.0, |fewer| exactly[fewer]);
            exactly[count] = exactly[count] * (1.0 - share) + fewer * share;
        }
    }
    exactly[least..].iter().sum()
}
