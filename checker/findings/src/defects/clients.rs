//! Builds the signatures of client-visible defects.

use keyquake_invariants::{Anomaly, Invariant};
use keyquake_judge::Finding;

use super::{Defect, Kind};
use crate::context::FindingContext;
use crate::roles::{Role, role};

/// Rollout invariants that a client-visible anomaly can also violate, in which case it is reported under both
/// invariants. Each is paired with the suffix that it adds to the signature.
const RULES: [(Invariant, &str); 2] = [
    (Invariant::RolBarrier, "at the raft cutover"),
    (Invariant::RolHalt, "by a halted node"),
];
/// The invariants of transactions across Raft groups, each with the signature of a violation.
const OF_GROUPS: [(Invariant, &str); 2] = [
    (
        Invariant::GroupAtomic,
        "clients: transactions over Raft groups are seen in part",
    ),
    (
        Invariant::GroupOrder,
        "clients: transactions over Raft groups have no common order",
    ),
];
/// Maps a substring of an anomaly's name to its symptom.
const SYMPTOMS: [(&str, Symptom); 7] = [
    ("lost", Symptom::Lost),
    ("duplicate", Symptom::Twice),
    ("dirty", Symptom::Refused),
    (Anomaly::G1a.as_str(), Symptom::Refused),
    ("refused", Symptom::Refused),
    (Anomaly::ThinAir.as_str(), Symptom::Corrupt),
    ("corrupt", Symptom::Corrupt),
];
/// The faults that lose unsynced data.
const POWER: [&str; 2] = ["power-loss", "disk-error"];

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
    pub fn of(finding: &Finding) -> Symptom {
        if finding.about.as_deref() == Some(Anomaly::DuplicateWrite.as_str()) {
            return Symptom::Twice;
        }
        let mut all = SYMPTOMS.iter();
        let symptom = all.find(|(part, _)| finding.anomaly.contains(part));
        symptom.map_or(Symptom::Order, |(_, symptom)| *symptom)
    }

    fn description(self) -> &'static str {
        match self {
            Symptom::Corrupt => "values that nobody wrote",
            Symptom::Refused => "refused writes take effect",
            Symptom::Twice => "writes take effect twice",
            Symptom::Lost => "acknowledged writes are lost",
            Symptom::Order => "old answers",
        }
    }
}

pub fn name(
    invariant: &str,
    finding: &Finding,
    context: Option<&FindingContext>,
) -> Option<(Kind, String)> {
    let symptom = Symptom::of(finding);
    if let Some((_, rule)) = RULES.iter().find(|(id, _)| invariant == *id) {
        let is_service = finding.anomaly == Anomaly::Unavailable;
        let what = match symptom {
            _ if is_service => "no service",
            // Enabling Raft log encryption (the cutover) blocks all in-flight writes. If a later read misses such a
            // write, the write is classified as lost at the cutover.
            Symptom::Order if invariant == Invariant::RolBarrier => Symptom::Lost.description(),
            _ => symptom.description(),
        };
        return Some((Kind::Step, format!("clients: {what} {rule}")));
    }
    if invariant == Invariant::Avail && finding.anomaly == Anomaly::Unavailable {
        return Some((Kind::Service, unavailable(finding, context)));
    }
    if finding.anomaly == Anomaly::MalformedResponse {
        let name = "clients: malformed responses";
        return Some((Kind::Responses(Symptom::Corrupt), name.to_owned()));
    }
    if finding.anomaly == Anomaly::LeadersApart {
        let name = "clients: refused while different nodes lead the Raft groups";
        return Some((Kind::Service, name.to_owned()));
    }
    if let Some((_, name)) = OF_GROUPS.iter().find(|(id, _)| invariant == *id) {
        return Some((Kind::Groups, (*name).to_owned()));
    }
    // A node whose revisions are off by one triggers every REV anomaly, so these anomalies share a signature.
    if invariant == Invariant::Rev {
        return Some((Kind::Revisions, "clients: wrong revisions".to_owned()));
    }
    if invariant == Invariant::Watch {
        return Some((Kind::Watches, format!("watches: {}", finding.anomaly)));
    }
    if invariant == Invariant::Obj {
        let workload = finding.about.as_deref().unwrap_or("objects");
        let name = match workload {
            // All counter anomalies share a signature, because one lost increment makes all later responses incorrect.
            "counter" => "clients: counter: wrong counts".to_owned(),
            _ => format!("clients: {workload}: {}", symptom.description()),
        };
        return Some((Kind::Objects(symptom), name));
    }
    if !Invariant::is_among(invariant, &Invariant::OF_CLIENTS) {
        return None;
    }
    let is_power_loss = || {
        let context = context?;
        let change = context
            .operations(finding)
            .filter(|one| one.changes)
            .max_by_key(|one| one.invoked_ns)?;
        let active = context.active(change.invoked_ns, change.last_ns());
        let fault = active.or_else(|| context.next(change.last_ns()))?;
        Some(POWER.contains(&&*fault.kind))
    };
    Some(match symptom {
        Symptom::Lost if is_power_loss() == Some(true) => {
            let name = "clients: acknowledged writes are lost with the power";
            (Kind::PowerLoss, name.to_owned())
        }
        Symptom::Order => {
            let role = role(finding, context);
            (Kind::Responses(symptom), stale_reads(role))
        }
        _ => (
            Kind::Responses(symptom),
            format!("clients: {}", symptom.description()),
        ),
    })
}

fn stale_reads(role: Option<Role>) -> String {
    let by = match role {
        None => "",
        Some(Role::Leader) => " of the leader",
        Some(Role::Follower) => " of followers",
        Some(Role::CutOff) => " of nodes that a fault cuts off",
    };
    format!("clients: old answers{by}")
}

/// Returns the node role named in a stale-read signature.
pub fn role_in(name: &str) -> Option<Role> {
    [Role::CutOff, Role::Follower, Role::Leader]
        .into_iter()
        .find(|role| stale_reads(Some(*role)) == name)
}

/// Returns the signature of an outage. It names the operations that failed, and where they failed.
fn unavailable(finding: &Finding, context: Option<&FindingContext>) -> String {
    let operations = context.map(|context| context.operations(finding));
    let all = operations
        .map(Iterator::collect::<Vec<_>>)
        .unwrap_or_default();
    let what = match &finding.about {
        Some(command) => command,
        None if !all.is_empty() && all.iter().all(|one| one.changes) => "writes",
        None => "operations",
    };
    let location = match finding.location.node {
        Some(_) => "at a node",
        None => "anywhere",
    };
    format!("clients: no {what} succeed {location}")
}

/// Gives all stale reads of a run the same name, because one bug can cause them on nodes in several roles. The most
/// general role determines the name. A bug that affects connected followers also affects isolated nodes, and a bug in
/// the leader's state also affects the followers that replicate it.
pub fn unify(defects: &mut [Defect<'_>]) {
    let order = [
        None,
        Some(Role::CutOff),
        Some(Role::Follower),
        Some(Role::Leader),
    ];
    let names = order.map(stale_reads);
    let rank = |one: &Defect<'_>| names.iter().position(|name| *name == one.name);
    if let Some(most) = defects.iter().filter_map(rank).max() {
        for defect in defects.iter_mut().filter(|one| rank(one).is_some()) {
            defect.name.clone_from(&names[most]);
            defect.released_name.clone_from(&names[most]);
        }
    }
}
