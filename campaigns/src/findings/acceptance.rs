//! Decides which entry of the known-findings file accepts each occurrence.

use std::cmp::Reverse;

use jiff::civil::Date;
use keyquake_findings::{FindingOccurrence, Signature};
use keyquake_trials::TrialRecord;

use super::class::{OccurrenceClasses, Sighting};
use super::known::{KnownFinding, KnownFindings};
use crate::upgrade::acceptance::{is_named_consequence, needs_proven_cause};

/// How the entries relate to each class. Names are compared once per class, because there are many more occurrences.
pub(super) struct Acceptance<'a> {
    entries: &'a [KnownFinding],
    classes: &'a OccurrenceClasses,
    /// The relations of each class, with the preferred entry first.
    relations: Vec<Vec<Relation>>,
    /// For each entry, the first one that differs only in its circumstances. This lists a finding only once.
    first_alike: Vec<usize>,
}

struct Relation {
    entry: usize,
    /// Whether the entry names the class under any of its IDs, in its circumstances.
    is_cause: bool,
    /// Whether the entry accepts the class on its own, or only as a consequence.
    is_finding: bool,
    is_consequence: bool,
    is_timing_related: bool,
}

impl<'a> Acceptance<'a> {
    pub fn new(known: &'a KnownFindings, classes: &'a OccurrenceClasses) -> Acceptance<'a> {
        let entries = &known.findings[..];
        let relations = classes.all.iter().map(|class| {
            let one = &class.example;
            let ids = Vec::from_iter(one.names().map(Signature::id));
            let is_mentioned = |known: &KnownFinding| {
                ids.iter()
                    .any(|id| known.id == *id || known.symptoms.contains(id))
            };
            let mentions = entries
                .iter()
                .enumerate()
                .filter(|(_, known)| is_mentioned(known));
            let mut all = Vec::from_iter(mentions.map(|(at, known)| Relation::of(at, known, one)));
            // Prefer the entry that expires last, and then one for the finding itself.
            all.sort_by_key(|relation| {
                let known = &entries[relation.entry];
                Reverse((
                    known.until.is_none(),
                    known.until,
                    known.names(&one.signature),
                ))
            });
            all
        });
        let first_alike = entries.iter().enumerate().map(|(at, own)| {
            let is_alike = |known: &KnownFinding| {
                (&known.id, &known.because, known.until) == (&own.id, &own.because, own.until)
            };
            entries.iter().position(is_alike).unwrap_or(at)
        });
        Acceptance {
            entries,
            classes,
            relations: relations.collect(),
            first_alike: first_alike.collect(),
        }
    }

    /// Returns the index of the entry that accepts `one`. `trial` contains all findings of the same trial, because a
    /// consequence is accepted only if its cause occurred too.
    pub fn entry(&self, one: &Sighting, trial: &[Sighting]) -> Option<usize> {
        let relation = self.relations[one.class]
            .iter()
            .find(|relation| self.accepts(relation, one, trial))?;
        Some(self.first_alike[relation.entry])
    }

    fn accepts(&self, relation: &Relation, one: &Sighting, trial: &[Sighting]) -> bool {
        let known = &self.entries[relation.entry];
        let covers = |one: &Sighting, relation: &Relation| {
            one.damage
                .is_covered(known.damage(), relation.is_timing_related)
        };
        let causes = |cause: &Sighting| {
            let own = self.relations[cause.class]
                .iter()
                .find(|other| other.entry == relation.entry);
            let Some(own) = own.filter(|own| own.is_cause && covers(cause, own)) else {
                return false;
            };
            let is_same = |other| self.classes.signature(other) == self.classes.signature(one);
            !needs_proven_cause(known.id_version)
                || own.is_finding && cause.behind.iter().any(is_same)
        };
        relation.is_finding && covers(one, relation)
            || relation.is_consequence
                && trial
                    .iter()
                    .flat_map(Sighting::with_consequences)
                    .any(causes)
    }
}

impl Relation {
    fn of(entry: usize, known: &KnownFinding, one: &FindingOccurrence) -> Relation {
        let names = |name: &Signature| known.names(name);
        let is_symptom = |name: &Signature| known.symptoms.contains(&name.id());
        let circumstances = known.circumstances.as_ref().zip(one.circumstances());
        let is_cause = one.names().any(names)
            && circumstances.is_none_or(|(needed, seen)| needed.is_subset(&seen));
        let is_consequence = is_named_consequence(known.id_version, one, names, is_symptom);
        let is_named = one.was_named(known.id_version, names)
            || is_consequence && !needs_proven_cause(known.id_version);
        Relation {
            entry,
            is_cause,
            is_finding: is_cause && is_named,
            is_consequence,
            is_timing_related: one.is_timing_related(),
        }
    }
}

impl KnownFindings {
    /// Returns whether a finding of a trial and all its consequences are accepted on the date `today`.
    pub fn accepts(
        &self,
        occurrence: &FindingOccurrence,
        trial: &[FindingOccurrence],
        today: Date,
    ) -> bool {
        if self.findings.is_empty() {
            return false;
        }
        let (mut classes, record) = (OccurrenceClasses::default(), TrialRecord::default());
        let trial = Vec::from_iter(trial.iter().map(|one| classes.add(one, &record)));
        let own = classes.add(occurrence, &record);
        let acceptance = Acceptance::new(self, &classes);
        let is_accepted = |one: &Sighting| {
            acceptance
                .entry(one, &trial)
                .is_some_and(|at| !self.findings[at].is_over(today))
        };
        let is_excused =
            |one: &Sighting| classes.of(one).example.is_timing_related() || is_accepted(one);
        is_accepted(&own) && own.behind.iter().all(is_excused)
    }
}
