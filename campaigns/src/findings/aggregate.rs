//! Derives the findings from the totals in the ledger.

use std::collections::{BTreeMap, BTreeSet};

use keyquake_findings::Circumstances;
use keyquake_trials::{TrialOrigin, TrialRecord};

use super::acceptance::Acceptance;
use super::blocking::Blocked;
use super::class::{OccurrenceClass, Sighting};
use super::common::common_features;
use super::exposure::Prerequisites;
use super::kinds::kinds;
use super::known::{KnownFinding, KnownFindings};
use super::totals::{TrialRow, TrialTotals};
use super::tracked::{TrackedFinding, distinguish_titles};
use super::usage::KeptFiles;

/// A finding with the entry that accepts it, if any. A finding that is accepted only in part appears more than once.
pub type AssessedFinding<'a> = (TrackedFinding, Option<&'a KnownFinding>);

/// One occurrence, with the ID and the row of its trial.
pub(super) type Shown<'a> = (&'a String, &'a TrialRow, &'a Sighting);

impl TrialTotals {
    /// Returns the findings of the trials that `includes` selects, most severe first. Trials that host load may have
    /// affected are skipped.
    pub fn findings<'k>(
        &self,
        known: &'k KnownFindings,
        includes: &dyn Fn(&TrialRow) -> bool,
    ) -> Vec<AssessedFinding<'k>> {
        let acceptance = Acceptance::new(known, &self.classes);
        // Comparing numbers instead of signatures keeps this fast with many trials.
        let mut numbers = BTreeMap::new();
        let classes = self.classes.all.iter().enumerate();
        let numbers = Vec::from_iter(
            classes.map(|(at, class)| *numbers.entry(&class.example.signature).or_insert(at)),
        );
        let mut parts: BTreeMap<(Option<usize>, usize), Vec<Shown<'_>>> = BTreeMap::new();
        for (id, row) in self
            .rows
            .iter()
            .filter(|(_, row)| (row.counts || row.reproduces.is_some()) && includes(row))
        {
            let mut add = |entry, one| {
                if self.is_certain(row, one) {
                    let part = parts.entry((entry, numbers[one.class])).or_default();
                    if part.last().is_none_or(|(last, ..)| *last != id) {
                        part.push((id, row, one));
                    }
                }
            };
            for one in &row.sightings {
                let entry = acceptance.entry(one, &row.sightings);
                add(entry, one);
                // An accepted finding must not hide a consequence that nobody has accepted.
                for behind in one.behind.iter().filter(|_| entry.is_some()) {
                    if acceptance.entry(behind, &row.sightings).is_none()
                        && !self.classes.of(behind).example.is_timing_related()
                    {
                        add(None, behind);
                    }
                }
            }
        }
        let assess = |((entry, _), shown): (&(Option<usize>, usize), &Vec<Shown<'_>>)| {
            Some((
                self.tracked(shown)?,
                entry.map(|entry| &known.findings[entry]),
            ))
        };
        let mut found = Vec::from_iter(parts.iter().filter_map(assess));
        distinguish_titles(found.iter_mut().map(|(one, _)| one));
        found.sort_by_cached_key(|(one, _)| one.rank());
        found
    }

    /// Aggregates the occurrences of one signature, of which each trial has at most one.
    pub(super) fn tracked(&self, shown: &[Shown<'_>]) -> Option<TrackedFinding> {
        let id = self.classes.signature(shown.first()?.2).id();
        let evidence = (shown.iter())
            .filter(|(_, row, _)| row.reproduces.as_ref().is_none_or(|own| *own == id));
        let (shortest, row, sighting) = evidence.min_by_key(|(_, row, _)| {
            (
                row.usage.is_none(),
                row.usage
                    .is_none_or(|usage| usage.kept == KeptFiles::Report),
                row.reproduces.is_none(),
                row.plan,
            )
        })?;
        let counted = shown.iter().filter(|(_, row, _)| row.reproduces.is_none());
        let shown = &Vec::from_iter(counted.copied());
        let (example, system) = (&self.classes.of(sighting).example, &self.key(row).system);
        let (mut counts, mut behind, mut cohorts) = (
            BTreeMap::new(),
            BTreeSet::new(),
            vec![false; self.cohorts.len()],
        );
        for (_, row, one) in shown {
            *counts.entry(one.class).or_insert(0) += 1;
            behind.extend(one.behind.iter().map(|one| one.class));
            cohorts[row.cohort] = true;
        }
        let classes = Vec::from_iter(
            counts
                .into_iter()
                .map(|(class, count)| (&self.classes.all[class], count)),
        );
        let examples = || classes.iter().map(|(class, _)| &class.example);
        let behind = behind
            .into_iter()
            .map(|class| &self.classes.all[class].example);
        let symptoms =
            BTreeMap::from_iter(behind.map(|one| (one.signature.clone(), one.title.clone())));
        let seen = BTreeSet::from_iter(examples().filter_map(|one| one.circumstances()));
        let is_minimal = |one: &&Circumstances| {
            !seen
                .iter()
                .any(|other| other != *one && other.is_subset(one))
        };
        let cohorts = self
            .cohorts
            .iter()
            .zip(cohorts)
            .filter(|(_, is_affected)| *is_affected);
        let builds =
            BTreeSet::from_iter(cohorts.map(|(one, _)| (&one.key.system, &one.key.builds)));
        let needs = prerequisites(&classes);
        let affected = self
            .cohorts
            .iter()
            .filter(|one| builds.contains(&(&one.key.system, &one.key.builds)));
        let could_show: usize = affected.map(|one| one.exposure.could_show(&needs)).sum();
        let features = classes.iter().map(|(class, _)| class.features.clone());
        let features = features.reduce(|common, other| common.intersection(&other))?;
        let (store, starts) = (self.store(system)?, shown.iter().map(|(_, row, _)| row));
        let in_campaigns = starts
            .clone()
            .filter(|row| self.key(row).origin == TrialOrigin::Campaign);
        Some(TrackedFinding {
            blocks: Blocked::by(&id, store),
            id,
            signature: example.signature.clone(),
            title: example.title.clone(),
            severity: examples().map(|one| one.severity).min()?,
            circumstances: seen.iter().filter(is_minimal).cloned().collect(),
            // An occurrence whose circumstances were not recorded has no known damage either.
            damage: shown
                .iter()
                .map(|(.., one)| one.damage)
                .max()
                .filter(|_| !seen.is_empty()),
            symptom_titles: symptoms.values().cloned().collect(),
            symptoms: symptoms.into_keys().collect(),
            system: system.clone(),
            common: common_features(&features, shown.len(), store),
            features,
            needs,
            kinds: kinds(&classes),
            occurrence: example.clone(),
            is_substitute: self.classes.of(sighting).trial != **shortest,
            trials: shown.iter().map(|(id, ..)| (*id).clone()).collect(),
            count: shown.len(),
            rate: shown.len() as f64 / could_show.max(shown.len()) as f64,
            first: starts.clone().map(|row| row.started).min()?,
            first_in_campaign: in_campaigns.map(|row| row.started).min(),
            last: starts.map(|row| row.started).max()?,
            build_names: (builds.iter().flat_map(|(_, builds)| *builds))
                .filter_map(|build| self.build_names.get_key_value(build.split_once(' ')?.1))
                .map(|(digest, name)| (digest.clone(), name.clone()))
                .collect(),
            builds: builds
                .into_iter()
                .flat_map(|(_, builds)| builds.clone())
                .collect(),
            shortest: (*shortest).clone(),
        })
    }
}

fn prerequisites(classes: &[(&OccurrenceClass, usize)]) -> Prerequisites {
    let invariants = BTreeSet::from_iter(classes.iter().map(|(class, _)| &class.example.invariant));
    let workloads = classes.iter().map(|(class, _)| class.workload.as_ref());
    Prerequisites {
        invariants: invariants.into_iter().cloned().collect(),
        workload: workloads
            .reduce(|one, other| one.filter(|_| one == other))
            .flatten()
            .cloned(),
    }
}

impl KnownFindings {
    /// Returns the findings of a few trials, most severe first.
    pub fn findings<'a>(
        &self,
        trials: impl Iterator<Item = &'a TrialRecord> + Clone,
    ) -> Vec<AssessedFinding<'_>> {
        let mut found = TrialTotals::of(trials.clone()).findings(self, &|_| true);
        for (finding, _) in &mut found {
            if let Some(trial) = trials.clone().find(|trial| trial.id == finding.shortest) {
                finding.load_occurrence(trial);
            }
        }
        found
    }
}

#[cfg(test)]
pub mod tests {
    use keyquake_judge::Verdict;

    use super::super::tracked::tests::{signature, trial};
    use super::*;

    pub fn findings<'a>(
        trials: impl Iterator<Item = &'a TrialRecord> + Clone,
    ) -> Vec<TrackedFinding> {
        KnownFindings::default()
            .findings(trials)
            .into_iter()
            .map(|(one, _)| one)
            .collect()
    }

    #[test]
    fn a_rate_counts_only_trials_that_could_show_the_finding() {
        let with = |id: &str, found: &[&str], edit: fn(&mut TrialRecord)| {
            let mut trial = trial(id, found);
            trial.exercised = Some(["AVAIL".to_owned()].into());
            trial.features = ["workload queue over sqs"].into_iter().collect();
            for one in &mut trial.occurrences {
                one.violations[0].workload = Some("queue over sqs".to_owned());
            }
            edit(&mut trial);
            trial
        };
        let rate =
            |edit| findings([with("1", &["lost"], |_| ()), with("2", &[], edit)].iter())[0].rate;
        assert_eq!(rate(|_| ()), 0.5);
        assert_eq!(rate(|one| one.builds.clear()), 1.0);
        assert_eq!(rate(|one| one.features = Default::default()), 1.0);
        assert_eq!(rate(|one| one.exercised = Some(BTreeSet::new())), 1.0);
        assert_eq!(rate(|one| one.verdict = Some(Verdict::Inconclusive)), 1.0);
    }

    #[test]
    fn lists_consequences_under_their_cause() {
        let mut both = trial("1", &["lost"]);
        both.occurrences[0].behind = trial("1", &["stale"]).occurrences;
        let found = findings([both, trial("2", &["lost", "other"])].iter());
        let names: Vec<(&str, usize)> = (found.iter())
            .map(|one| (&*one.occurrence.anomaly, one.trials.len()))
            .collect();
        assert_eq!(names, [("lost", 2), ("other", 1)]);
        assert_eq!(found[0].symptoms, [signature("stale")]);
    }

    #[test]
    fn timing_finding_counts_once_seen_in_isolation() {
        let wide = |id: &str| {
            let mut trial = trial(id, &["slower"]);
            trial.note.parallel = 4;
            trial
        };
        assert!(findings([wide("1"), wide("2")].iter()).is_empty());
        let found = findings([wide("1"), trial("2", &["slower"])].iter());
        assert_eq!(found[0].trials, ["1", "2"]);
    }

    #[test]
    fn outage_that_never_ended_counts_on_a_busy_host() {
        let count = |found: &[&str]| {
            let mut trial = trial("1", found);
            trial.note.parallel = 4;
            findings([trial].iter()).len()
        };
        assert_eq!(count(&["unavailable", "member-unserved", "slower"]), 2);
        assert_eq!(count(&["unavailable", "slower"]), 0);
    }

    #[test]
    fn slow_host_does_not_confirm_finding_on_faster_host() {
        let on = |id: &str, parallel: u32, host: &str| {
            let mut trial = trial(id, &["slower"]);
            trial.note.parallel = parallel;
            trial.machine = Some(host.to_owned());
            trial
        };
        let found = findings([on("1", 4, "fast"), on("2", 1, "slow")].iter());
        assert_eq!(found[0].trials, ["2"]);
        let found = findings([on("1", 4, "fast"), on("2", 1, "fast")].iter());
        assert_eq!(found[0].trials, ["1", "2"]);
    }

    #[test]
    fn run_of_a_reproducer_is_the_evidence_but_in_no_count() {
        let mut small = trial("2", &["lost", "other"]);
        (small.note.counts, small.note.reproduces) = (false, Some(signature("lost").id()));
        let found = findings([trial("1", &["lost"]), small].iter());
        assert_eq!(
            (found.len(), found[0].count, &*found[0].shortest),
            (1, 1, "2")
        );
    }

    #[test]
    fn a_finding_that_ends_trials_follows_only_data_loss_and_exposure() {
        use keyquake_findings::Severity::{Availability, Consistency, DataLoss};
        let mut all = trial("1", &["stale", "exit", "lost"]);
        for (one, severity) in all
            .occurrences
            .iter_mut()
            .zip([Consistency, Availability, DataLoss])
        {
            one.severity = severity;
        }
        all.disruptions = [(signature("exit").id(), 0)].into();
        let order = findings([all].iter())
            .into_iter()
            .map(|one| one.occurrence.anomaly);
        assert_eq!(Vec::from_iter(order), ["lost", "exit", "stale"]);
    }

    #[test]
    fn uncounted_trial_has_no_findings() {
        let mut busy = trial("1", &["slow"]);
        busy.note.counts = false;
        assert!(findings([busy].iter()).is_empty());
    }

    #[test]
    fn two_findings_never_share_a_title() {
        let mut both = trial("1", &["ends: apply failed", "ends: replay failed"]);
        for one in &mut both.occurrences {
            one.title = "Node fails".to_owned();
        }
        let titles = BTreeSet::from_iter(findings([both].iter()).into_iter().map(|one| one.title));
        assert_eq!(
            Vec::from_iter(titles),
            ["Node fails (apply)", "Node fails (replay)"]
        );
    }
}
