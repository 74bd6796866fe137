//! The defects that a run's findings show. Each is named by its cause, as near as the evidence leads, so that one bug
//! has one name in every run; what follows from it is listed below it.

mod clients;
mod disks;
mod follows;
mod steps;

use std::collections::BTreeMap;

use keyquake_judge::{Finding, InvariantVerdict, Judgement, RootCause};

use crate::causes::root_causes;
use crate::context::FindingContext;
use crate::former_name::former_name;
use crate::sighting::Sighting;
use crate::signature::Signature;
use clients::Symptom;

/// Where a defect shows itself. A defect follows at most from one of the same kind or of an earlier one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Kind {
    /// An operator's step had an outcome that it must not have.
    Step,
    /// A node lacks its keys.
    Keys,
    /// A process ended by itself, or did not serve after its start.
    Process,
    /// The files of nodes.
    Disk,
    /// Acknowledged writes are gone after a loss of power.
    PowerLoss,
    /// Replicas differ.
    Replicas,
    /// Clients got wrong answers.
    Answers(Symptom),
    /// Clients of one kind of object got wrong answers.
    Objects(Symptom),
    /// Transactions over several Raft groups went wrong between them.
    Groups,
    /// Clients got no answers, or late ones.
    Service,
}

/// A finding with the name of the defect that it shows.
struct Defect<'a> {
    kind: Kind,
    name: String,
    finding: &'a Finding,
    /// The finding as a cause of its own.
    cause: RootCause,
}

impl<'a> Defect<'a> {
    fn of(
        invariant: &InvariantVerdict,
        finding: &'a Finding,
        context: Option<&FindingContext>,
    ) -> Option<Defect<'a>> {
        let alone = InvariantVerdict {
            findings: vec![finding.clone()],
            ..invariant.clone()
        };
        let cause = root_causes(&[alone]).pop()?;
        let id = invariant.id.as_str();
        let named = steps::name(id, finding, context)
            .or_else(|| clients::name(id, finding, context))
            .unwrap_or_else(|| disks::name(id, finding));
        let (kind, name) = named;
        Some(Defect {
            kind,
            name,
            finding,
            cause,
        })
    }

    fn time_ns(&self) -> u64 {
        self.finding.time_ns.unwrap_or(u64::MAX)
    }

    fn node(&self) -> Option<&str> {
        self.finding.location.node.as_deref()
    }
}

/// Findings with one name. The first one stands for them.
struct Group<'a> {
    first: Defect<'a>,
    others: Vec<Defect<'a>>,
}

impl Group<'_> {
    fn all(&self) -> impl Iterator<Item = &Defect<'_>> {
        std::iter::once(&self.first).chain(&self.others)
    }

    fn follows_from(&self, other: &Group<'_>) -> bool {
        let mut pairs = self
            .all()
            .flat_map(|one| other.all().map(move |cause| (one, cause)));
        pairs.any(|(one, cause)| follows::follows(one, cause))
    }

    fn sighting(&self) -> Sighting {
        let Defect { name, cause, .. } = &self.first;
        let mut former: Vec<Signature> = self.all().map(|one| former_name(&one.cause)).collect();
        former.sort();
        former.dedup();
        let said = self.all().find_map(|one| one.cause.said.clone());
        Sighting {
            signature: Signature::new(name.clone()),
            former: Some(former),
            said,
            ..Sighting::of(cause)
        }
    }
}

/// The defects of a run, first cause first.
pub fn defects(judgement: &Judgement, context: Option<&FindingContext>) -> Vec<Sighting> {
    let findings = (judgement.invariants.iter())
        .flat_map(|invariant| invariant.findings.iter().map(move |one| (invariant, one)));
    let defects = findings.filter_map(|(invariant, one)| Defect::of(invariant, one, context));
    let mut defects: Vec<Defect<'_>> = defects.collect();
    clients::unify(&mut defects);
    disks::unify(&mut defects);
    defects.sort_by_key(|one| (one.kind, one.time_ns()));
    let mut groups: Vec<Group<'_>> = Vec::new();
    for defect in defects {
        match groups
            .iter_mut()
            .find(|group| group.first.name == defect.name)
        {
            Some(group) => group.others.push(defect),
            None => groups.push(Group {
                first: defect,
                others: Vec::new(),
            }),
        }
    }
    // Of two groups that may each follow from the other, the first one is the cause.
    let cause_of = |at: usize| {
        let follows = |one: usize, cause: usize| groups[one].follows_from(&groups[cause]);
        let mut others = (0..groups.len()).filter(|other| *other != at);
        others.find(|other| follows(at, *other) && (*other < at || !follows(*other, at)))
    };
    let cause_of: Vec<Option<usize>> = (0..groups.len()).map(cause_of).collect();
    let mut causes: BTreeMap<usize, Vec<Sighting>> = BTreeMap::new();
    for (at, group) in groups.iter().enumerate() {
        let mut path = vec![at];
        while let Some(cause) = cause_of[path[path.len() - 1]] {
            if path.contains(&cause) {
                // Of several that follow from each other in a circle too.
                path.push(path.iter().copied().min().unwrap_or(at));
                break;
            }
            path.push(cause);
        }
        let first = path[path.len() - 1];
        let behind = causes.entry(first).or_default();
        if first != at {
            behind.push(group.sighting());
        }
    }
    let with = |(cause, behind): (usize, Vec<Sighting>)| Sighting {
        behind,
        ..groups[cause].sighting()
    };
    causes.into_iter().map(with).collect()
}

#[cfg(test)]
mod tests;
