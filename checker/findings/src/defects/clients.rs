//! Names the incorrect responses that clients received.

use keyquake_invariants::{Anomaly, Invariant, ObjectModel};
use keyquake_judge::{Severity, Violation};
use keyquake_record::{FaultInterval, RecordedOperation};
use keyquake_workloads::generator::{WATCH, WORKLOADS};

use super::{Defect, Kind, Name, disks};
use crate::anomalies;
use crate::context::FindingContext;
use crate::faults::ActiveFault;
use crate::occurrence::is_timing_related;
use crate::roles::{Role, is_of_stable_leader, role};

pub const LOST_WITH_POWER: &str = "clients: acknowledged writes are lost with the power";

/// The kinds of incorrect responses, ordered so that each can be caused by the ones declared before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Symptom {
    Corrupt,
    Refused,
    Twice,
    Lost,
    /// A response that no ordering of the operations can explain, such as a stale value.
    Order,
}

impl Symptom {
    pub fn of(violation: &Violation) -> Symptom {
        use Anomaly as A;
        if violation.about.as_deref() == Some(Anomaly::DuplicateWrite.as_str()) {
            return Symptom::Twice;
        }
        match Anomaly::parse(&violation.anomaly) {
            Some(A::CorruptValue | A::ThinAir) => Symptom::Corrupt,
            Some(A::DirtyRead | A::G1a) => Symptom::Refused,
            Some(A::DuplicateElements | A::DuplicateMessage | A::DuplicateWrite) => Symptom::Twice,
            Some(A::Lost | A::LostAppend | A::LostElement | A::LostMessage | A::LostWrite) => {
                Symptom::Lost
            }
            Some(_) => Symptom::Order,
            // The anomalies that only `elle-rs` defines start with the name of their family, as in `lost-update`.
            None => match violation.anomaly.split('-').next() {
                Some("dirty") => Symptom::Refused,
                Some("duplicate" | "duplicated") => Symptom::Twice,
                Some("lost") => Symptom::Lost,
                _ => Symptom::Order,
            },
        }
    }

    fn title(self) -> &'static str {
        match self {
            Symptom::Corrupt => "Reads return values that were never written",
            Symptom::Refused => "Rejected writes take effect",
            Symptom::Twice => "Writes take effect twice",
            Symptom::Lost => "Acknowledged writes are lost",
            Symptom::Order => "Responses are inconsistent",
        }
    }

    /// Returns the name of this symptom. `scope` narrows it down, in the signature and in the title.
    fn name(self, kind: Kind, scope: (&str, &str)) -> Name {
        Name {
            kind,
            signature: format!("clients: {}{}", self.description(), scope.0),
            title: format!("{}{}", self.title(), scope.1),
            severity: if self == Symptom::Lost {
                Severity::DataLoss
            } else {
                Severity::Consistency
            },
        }
    }

    /// Returns the text that identifies this symptom in signatures.
    pub fn description(self) -> &'static str {
        match self {
            Symptom::Corrupt => "values that nobody wrote",
            Symptom::Refused => "refused writes take effect",
            Symptom::Twice => "writes take effect twice",
            Symptom::Lost => "acknowledged writes are lost",
            Symptom::Order => "old answers",
        }
    }
}

/// Returns the name of an incorrect response.
pub fn name(invariant: &str, violation: &Violation, context: &FindingContext) -> Option<Name> {
    let mut name = without_protocol(invariant, violation, context)?;
    let is_of_rollout = rollout_scope(invariant).is_some() && name.kind != Kind::Unreadable;
    // A store handles each protocol in different code, so the same symptom may have different causes.
    if let Some(protocol) = context.protocol(violation).filter(|_| !is_of_rollout) {
        name.signature += &format!(" over {protocol}");
        name.title += &format!(" ({protocol} protocol)");
    }
    Some(name)
}

/// Like [`name`], but returns the same name for every protocol.
pub fn without_protocol(
    invariant: &str,
    violation: &Violation,
    context: &FindingContext,
) -> Option<Name> {
    Some(match Invariant::parse(invariant)? {
        _ if violation.anomaly == Anomaly::Unreadable => Name {
            kind: Kind::Unreadable,
            signature: "clients: acknowledged data is unreadable".to_owned(),
            title: "Acknowledged data can no longer be read".to_owned(),
            severity: Severity::DataLoss,
        },
        id @ (Invariant::RolBarrier | Invariant::RolHalt) => {
            of_rollout(id, rollout_scope(invariant)?, violation)
        }
        _ if violation.anomaly == Anomaly::MalformedResponse => inconsistency(
            Kind::Responses(Symptom::Corrupt),
            "clients: malformed responses",
            "Responses don't match their requests",
        ),
        Invariant::GroupAtomic => inconsistency(
            Kind::Groups,
            "clients: transactions over Raft groups are seen in part",
            "A transaction across Raft groups is not atomic",
        ),
        Invariant::GroupOrder => inconsistency(
            Kind::Groups,
            "clients: transactions over Raft groups have no common order",
            "Transactions across Raft groups have no common order",
        ),
        Invariant::Rev => of_anomaly(Kind::Revisions, invariant, &violation.anomaly),
        Invariant::Watch => of_anomaly(Kind::Watches, invariant, &violation.anomaly),
        Invariant::Obj => of_object(violation, context),
        id if Invariant::OF_CLIENTS.contains(&id) => of_key(violation, context),
        _ => return None,
    })
}

fn inconsistency(kind: Kind, signature: &str, title: &str) -> Name {
    Name {
        kind,
        signature: signature.to_owned(),
        title: title.to_owned(),
        severity: Severity::Consistency,
    }
}

fn of_anomaly(kind: Kind, invariant: &str, anomaly: &str) -> Name {
    let name = anomalies::name(invariant, anomaly);
    inconsistency(kind, &name.signature, &name.title)
}

/// For a rollout invariant that clients can observe, returns its suffixes for the signature and for the title.
pub fn rollout_scope(invariant: &str) -> Option<(&'static str, &'static str)> {
    match Invariant::parse(invariant)? {
        Invariant::RolBarrier => Some((
            " at the raft cutover",
            " when Raft log encryption is enabled",
        )),
        Invariant::RolHalt => Some((" by a halted node", " on a halted node")),
        _ => None,
    }
}

/// Names an anomaly that occurred during the Raft cutover or on a halted node.
fn of_rollout(invariant: Invariant, scope: (&str, &str), violation: &Violation) -> Name {
    let symptom = Symptom::of(violation);
    let kind = Kind::Rollout(symptom);
    if is_timing_related(&violation.anomaly) {
        Name {
            kind,
            signature: format!("clients: no service{}", scope.0),
            title: format!("Service stops{}", scope.1),
            severity: Severity::Availability,
        }
    } else if violation.anomaly == Anomaly::ProposedTwice {
        // The audit finds this anomaly in the Raft log, whether or not a client noticed it.
        disks::name(invariant.as_str(), violation)
    } else if invariant == Invariant::RolBarrier
        && (symptom == Symptom::Lost || violation.anomaly == Anomaly::StaleRead)
    {
        // A register that lost a write and was then overwritten shows only a stale read.
        Symptom::Lost.name(
            Kind::Rollout(Symptom::Lost),
            (scope.0, &format!(" or missed by reads{}", scope.1)),
        )
    } else {
        symptom.name(kind, scope)
    }
}

/// Returns the model of the workload whose history contains the violation.
pub fn object_model(violation: &Violation) -> Option<ObjectModel> {
    let name = violation.about.as_deref()?;
    WORKLOADS.iter().find(|one| one.name == name)?.model
}

fn of_object(violation: &Violation, context: &FindingContext) -> Name {
    let symptom = Symptom::of(violation);
    let kind = Kind::Objects(symptom);
    let workload = violation.about.as_deref().unwrap_or("objects");
    let scope = format!(" in the {workload} workload");
    let specific = |title: &str| {
        inconsistency(
            kind,
            &format!("clients: {workload}: {}", violation.anomaly),
            &format!("{title}{scope}"),
        )
    };
    match (object_model(violation), Anomaly::parse(&violation.anomaly)) {
        (Some(ObjectModel::Commands), _) => {
            let command = violation.mechanism.as_deref().unwrap_or_default();
            inconsistency(
                kind,
                &format!("clients: commands: {command}"),
                &format!("Wrong response to {command}"),
            )
        }
        // All counter anomalies share a signature, because one lost increment makes all later responses incorrect.
        (Some(ObjectModel::Counter), _) => inconsistency(
            kind,
            "clients: counter: wrong counts",
            "Counters have wrong values",
        ),
        // The lists of this workload are the events that a watcher received.
        _ if workload == WATCH.name && symptom == Symptom::Twice => of_anomaly(
            kind,
            Invariant::Watch.as_str(),
            Anomaly::RepeatedEvent.as_str(),
        ),
        (_, Some(Anomaly::DeletedValue)) => {
            let mut name = specific("Deleted or missing values reappear");
            // A store deletes each data type in different code.
            if let Some(collections) = context.collection_type(violation) {
                name.signature += &format!(" in {collections}");
                name.title += &format!(" ({collections})");
            }
            name
        }
        (_, Some(Anomaly::DeliveredAfterDelete)) => specific("Deleted messages are delivered"),
        (_, Some(Anomaly::DeliveredWhileHidden)) => specific("Hidden messages are delivered"),
        (_, Some(Anomaly::UnsentMessage)) => specific("Unsent messages are delivered"),
        (_, Some(Anomaly::WrongSize)) => specific("Sizes are wrong"),
        _ => Name {
            signature: format!("clients: {workload}: {}", symptom.description()),
            ..symptom.name(kind, ("", &scope))
        },
    }
}

/// Names an anomaly of a register or a list.
fn of_key(violation: &Violation, context: &FindingContext) -> Name {
    let symptom = Symptom::of(violation);
    if symptom == Symptom::Order {
        stale_reads(stale_reader(violation, context))
    } else if power_loss(violation, context).is_some() {
        Name {
            signature: LOST_WITH_POWER.to_owned(),
            ..symptom.name(Kind::PowerLoss, ("", " after a power loss or disk error"))
        }
    } else {
        symptom.name(Kind::Responses(symptom), ("", ""))
    }
}

pub fn last_write<'a>(
    violation: &Violation,
    context: &'a FindingContext,
) -> Option<&'a RecordedOperation> {
    context
        .operations(violation)
        .filter(|one| one.changes)
        .max_by_key(|one| one.invoked_ns)
}

/// If a finding reports lost writes, returns the power loss or disk error that explains them.
pub fn power_loss<'a>(
    violation: &Violation,
    context: &'a FindingContext,
) -> Option<&'a FaultInterval> {
    let fault = if violation.is_any(&[Anomaly::LostAppend, Anomaly::LostWrite]) {
        // These losses are noticed only at the end of the run. A power loss discards the end of the log, so it cannot
        // have lost a write if a later one survived it.
        let write = last_write(violation, context)?;
        let fault = context.faults.power_loss_after(write)?;
        let writes = violation.key.and_then(|key| context.writes.get(&key));
        let survived =
            |&(start_ns, end_ns): &(u64, u64)| write.last_ns() < start_ns && end_ns < fault.from_ns;
        (!writes.into_iter().flatten().any(survived)).then_some(fault)
    } else {
        intervening_power_loss(violation, context)
            .filter(|_| Symptom::of(violation) == Symptom::Lost)
    };
    context.timeline.faults.get(&fault?.position)
}

/// Returns the power loss or disk error between the last operation of a finding and the one before it.
pub fn intervening_power_loss<'a>(
    violation: &Violation,
    context: &'a FindingContext,
) -> Option<&'a ActiveFault> {
    let mut operations = Vec::from_iter(context.operations(violation));
    operations.sort_by_key(|one| one.invoked_ns);
    let [.., before, last] = operations[..] else {
        return None;
    };
    let fault = context.faults.power_loss_after(before)?;
    (before.last_ns().max(fault.from_ns) < last.invoked_ns).then_some(fault)
}

/// Returns the role of the node that served a stale read. Other anomalies, such as cycles, do not show which of their
/// responses is the wrong one.
pub fn stale_reader(violation: &Violation, context: &FindingContext) -> Option<Role> {
    role(violation, context, &context.faults).filter(|_| violation.anomaly == Anomaly::StaleRead)
}

pub fn stale_reads(role: Option<Role>) -> Name {
    let (scope, title) = match role {
        None => ("", Symptom::Order.title()),
        Some(Role::Leader) => (" of the leader", "Stale read from the leader"),
        Some(Role::Follower) => (" of followers", "Stale read from a follower"),
        Some(Role::CutOff) => (
            " of nodes that a fault cuts off",
            "Stale read during a fault",
        ),
    };
    Name {
        title: title.to_owned(),
        ..Symptom::Order.name(Kind::Responses(Symptom::Order), (scope, ""))
    }
}

/// Names stale reads during faults after those of connected followers, if the run has both over the same protocol. A
/// node that reads its local state without asking the leader also does so while it is isolated. This does not explain a
/// stale read from a stable leader, whose local state is current.
pub fn unify(defects: &mut [Defect<'_>], context: &FindingContext) {
    let is_order = |one: &Defect<'_>| one.name.kind == Kind::Responses(Symptom::Order);
    let followers = Vec::from_iter(
        defects
            .iter()
            .filter(|one| one.role == Some(Role::Follower))
            .cloned(),
    );
    for defect in defects.iter_mut().filter(|one| is_order(one)) {
        let protocol = context.protocol(defect.violation);
        if defect.role == Some(Role::CutOff)
            && !is_of_stable_leader(defect.violation, context)
            && let Some(cause) = followers
                .iter()
                .find(|one| context.protocol(one.violation) == protocol)
        {
            (defect.name, defect.is_symptom) = (cause.name.clone(), true);
        }
    }
}
