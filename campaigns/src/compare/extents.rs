//! Selects the trials that count for the comparison of a symptom, and pairs them.

use std::collections::BTreeSet;

use super::odds::{PairEvidence, shown};
use super::samples::{BuildSample, BuildSide, PlanSamples, SampleOrigin, USUAL_LEAD};

/// The extent of a symptom in each trial that counts.
pub(super) struct SymptomExtents {
    pub new: Vec<u64>,
    /// The part of `new` after the first occurrence. That started the comparison, so counting it would bias the tests.
    pub repeats: Vec<u64>,
    pub old: Vec<u64>,
    pub pairs: PairEvidence,
    /// The trials of the candidate and of the previous release, from the processes that ran both.
    pub paired: [Vec<u64>; 2],
    /// How many of the repeats this process has run, and how many trials of the previous release.
    pub in_process: [usize; 2],
}

impl SymptomExtents {
    /// Returns `None` if no trial of the candidate that counts has shown the symptom.
    pub fn of(
        plan: &PlanSamples,
        includes_earlier_gates: bool,
        extent: impl Fn(&BuildSample) -> Option<u64>,
    ) -> Option<SymptomExtents> {
        let [new, mut old] = BuildSide::BOTH.map(|side| {
            let counted =
                (plan.of(side).iter()).filter(|one| includes_earlier_gates || !one.is_earlier);
            Vec::from_iter(counted.filter_map(|one| Some((one, extent(one)?))))
        });
        // The previous release may have fixed an inherited bug, which must not excuse its return.
        if shown(&extents(&old, |one| one.origin != SampleOrigin::Inherited)) == 0 {
            old.retain(|(_, extent)| *extent == 0);
        }
        let repeats = &new[new.iter().position(|(_, extent)| *extent > 0)? + 1..];
        let (mut pairs, mut paired) = (PairEvidence::default(), [Vec::new(), Vec::new()]);
        for process in BTreeSet::from_iter(new.iter().map(|(one, _)| one.process)) {
            let [new, repeats, old] =
                [&new[..], repeats, &old].map(|all| extents(all, |one| one.process == process));
            pairs.pool(PairEvidence::of(&repeats, &old));
            if !old.is_empty() {
                paired[0].extend(new);
                paired[1].extend(old);
            }
        }
        let in_process = [repeats, &old].map(|all| extents(all, |one| !one.is_restored).len());
        let [new, repeats, mut old] = [&new[..], repeats, &old].map(|all| extents(all, |_| true));
        // An old bug can be more frequent on this host than on the one that recorded it.
        if shown(&paired[1]) >= USUAL_LEAD {
            old.clone_from(&paired[1]);
        }
        Some(SymptomExtents {
            new,
            repeats,
            old,
            pairs,
            paired,
            in_process,
        })
    }
}

fn extents(trials: &[(&BuildSample, u64)], counts: impl Fn(&BuildSample) -> bool) -> Vec<u64> {
    let counted = trials.iter().filter(|(one, _)| counts(one));
    counted.map(|(_, extent)| *extent).collect()
}
