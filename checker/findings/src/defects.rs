//! Derives defects from the findings of a run. Each defect is named after its cause, as far as the evidence identifies
//! it, so that a bug has the same name in every run. A defect's consequences are listed under it.

mod catch_alls;
pub(crate) mod clients;
pub(crate) mod disks;
pub(crate) mod exits;
mod follows;
pub(crate) mod keyless;
pub(crate) mod outages;
pub(crate) mod steps;
pub(crate) mod violations;

use std::collections::BTreeMap;

use keyquake_judge::{FindingName, Judgement, Severity, Violation};

use crate::context::FindingContext;
use crate::roles::Role;
use crate::signature::Signature;
use crate::violation::Circumstances;
pub use catch_alls::add_store_errors;
use clients::Symptom;
pub use clients::power_loss;

/// The layer in which a defect appears. The variants are ordered so that a defect's cause is always in the same layer
/// or an earlier one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Kind {
    /// An operator step had an outcome that is not allowed.
    Step,
    /// Clients received incorrect responses, or none, during a cutover or from a halted node.
    Rollout(Symptom),
    /// A node is missing its keys.
    Keys,
    /// A process exited unexpectedly, or did not serve after it was started.
    Process,
    /// The files of a node violate an invariant.
    Disk,
    /// Acknowledged writes are missing after a power loss.
    PowerLoss,
    /// Reads of acknowledged data fail.
    Unreadable,
    /// Replicas differ.
    Replicas,
    /// Clients received incorrect responses.
    Responses(Symptom),
    /// Clients of an object workload, such as a counter or a queue, received incorrect responses.
    Objects(Symptom),
    /// Transactions that span several Raft groups are inconsistent across the groups.
    Groups,
    /// Nodes reported incorrect revisions.
    Revisions,
    /// Watches delivered incorrect events.
    Watches,
    /// Clients received no responses, or late responses.
    Service,
}

/// What identifies a bug. The title and the severity are built from the same facts as the signature, so that they hold
/// for every occurrence of an ID.
#[derive(Clone)]
pub(crate) struct Name {
    pub kind: Kind,
    pub signature: String,
    pub title: String,
    pub severity: Severity,
}

/// A finding, together with the name of the bug that it reveals.
#[derive(Clone)]
pub(crate) struct Defect<'a> {
    pub name: Name,
    /// The signature that the defect had before the store's error made it specific.
    pub catch_all: Option<String>,
    /// Whether this finding is only an effect of another defect, and has taken that defect's name.
    is_symptom: bool,
    /// For a stale read, the role of the node that served it.
    role: Option<Role>,
    pub invariant: &'a str,
    pub violation: &'a Violation,
    circumstances: Circumstances,
}

impl<'a> Defect<'a> {
    pub fn of(
        invariant: &'a str,
        violation: &'a Violation,
        context: &FindingContext,
    ) -> Defect<'a> {
        let name = exits::name(violation)
            .or_else(|| steps::name(invariant, violation, context))
            .or_else(|| outages::name(invariant, violation, context))
            .or_else(|| clients::name(invariant, violation, context))
            .unwrap_or_else(|| disks::name(invariant, violation));
        let is_order = name.kind == Kind::Responses(Symptom::Order);
        Defect {
            name,
            catch_all: None,
            is_symptom: false,
            role: clients::stale_reader(violation, context).filter(|_| is_order),
            invariant,
            violation,
            circumstances: Circumstances::new(),
        }
    }

    /// Whether the defect is an incorrect response to a client. Such a defect is not blamed on the node in the finding,
    /// which is merely the node that the client happened to contact.
    pub fn is_of_clients(&self) -> bool {
        matches!(
            self.name.kind,
            Kind::Responses(_)
                | Kind::Rollout(_)
                | Kind::Objects(_)
                | Kind::Groups
                | Kind::Revisions
                | Kind::Watches
                | Kind::PowerLoss
                | Kind::Unreadable
        )
    }

    fn time_ns(&self) -> u64 {
        self.violation.time_ns.unwrap_or(u64::MAX)
    }

    /// Returns the key that distinguishes this finding from others with the same anomaly.
    pub fn about(&self) -> Option<String> {
        let file = self.violation.location.file.as_deref();
        self.about_file(file.map(disks::significant_part))
    }

    pub fn about_file(&self, file: Option<&str>) -> Option<String> {
        let of_file = || file.map(|file| disks::kind_of_file(file).to_owned());
        self.violation.about.clone().or_else(of_file)
    }

    pub fn node(&self) -> Option<&str> {
        self.violation.location.node.as_deref()
    }
}

/// The findings that have the same name. The first one represents the group.
#[derive(Clone)]
pub(crate) struct DefectGroup<'a> {
    pub first: Defect<'a>,
    pub others: Vec<Defect<'a>>,
}

impl DefectGroup<'_> {
    pub fn all(&self) -> impl Iterator<Item = &Defect<'_>> {
        std::iter::once(&self.first).chain(&self.others)
    }

    /// Returns whether `other` explains every finding of this group. If one remains, it may be a different bug.
    fn follows_from(&self, other: &DefectGroup<'_>, context: &FindingContext) -> bool {
        // Data loss and exposed secrets are too severe to be listed as a consequence, unless the cause has the same
        // severity.
        let severity = self.first.name.severity;
        if severity.is_critical() && severity != other.first.name.severity {
            return false;
        }
        let causes = Vec::from_iter(other.all());
        self.all()
            .all(|one| follows::follows(one, &causes, context))
    }

    /// Returns the log line that explains the first finding. It must come from that finding's node.
    pub fn log_line(&self) -> Option<String> {
        let node = self.first.node();
        let mut of_node = self
            .all()
            .filter(|one| node.is_none() || one.node() == node);
        of_node.find_map(|one| {
            one.violation
                .start_error
                .clone()
                .or_else(|| one.violation.said.clone())
        })
    }

    pub fn name(&self, context: &FindingContext) -> FindingName {
        let name = &self.first.name;
        FindingName {
            id: Signature::of_store(context.store.as_deref(), &name.signature).id(),
            title: name.title.clone(),
            severity: name.severity,
        }
    }
}

/// A defect that no other defect explains, and its consequences.
pub(crate) struct Cause<'a> {
    pub root: DefectGroup<'a>,
    pub consequences: Vec<DefectGroup<'a>>,
}

/// Groups the findings of a run by cause. Verdicts, reports, the ledger and the gate all use this grouping.
pub(crate) fn causes<'a>(judgement: &'a Judgement, context: &FindingContext) -> Vec<Cause<'a>> {
    let findings = (judgement.invariants.iter())
        .flat_map(|invariant| invariant.findings.iter().map(move |one| (invariant, one)));
    let mut defects: Vec<Defect<'_>> = findings
        .map(|(invariant, one)| Defect::of(&invariant.id, one, context))
        .collect();
    for at in 0..defects.len() {
        defects[at].circumstances = violations::circumstances(&defects[at], &defects, context);
    }
    clients::unify(&mut defects, context);
    disks::split_reactivated_keys(&mut defects);
    exits::unify(&mut defects, context);
    keyless::unify(&mut defects, context);
    defects.iter_mut().for_each(catch_alls::narrow);
    defects.sort_by_key(|one| (one.name.kind, one.is_symptom, one.time_ns()));
    let mut groups: Vec<DefectGroup<'_>> = Vec::new();
    for defect in defects {
        match groups
            .iter_mut()
            .find(|group| group.first.name.signature == defect.name.signature)
        {
            Some(group) => group.others.push(defect),
            None => groups.push(DefectGroup {
                first: defect,
                others: Vec::new(),
            }),
        }
    }
    // If two groups could each be a consequence of the other, the earlier group is the cause.
    let cause_of = |at: usize| {
        let follows = |one: usize, cause: usize| groups[one].follows_from(&groups[cause], context);
        let mut others = (0..groups.len()).filter(|other| *other != at);
        others.find(|other| follows(at, *other) && (*other < at || !follows(*other, at)))
    };
    let cause_of: Vec<Option<usize>> = (0..groups.len()).map(cause_of).collect();
    let mut causes: BTreeMap<usize, Vec<DefectGroup<'_>>> = BTreeMap::new();
    for (at, group) in groups.iter().enumerate() {
        let mut path = vec![at];
        while let Some(cause) = cause_of[path[path.len() - 1]] {
            if path.contains(&cause) {
                // The causal links form a cycle, so choose the earliest finding as the root cause.
                path.push(path.iter().copied().min().unwrap_or(at));
                break;
            }
            path.push(cause);
        }
        let first = path[path.len() - 1];
        let grouped = causes.entry(first).or_default();
        if first != at {
            grouped.push(group.clone());
        }
    }
    let with = |(root, consequences): (usize, Vec<DefectGroup<'a>>)| Cause {
        root: groups[root].clone(),
        consequences,
    };
    causes.into_iter().map(with).collect()
}

#[cfg(test)]
mod tests;
