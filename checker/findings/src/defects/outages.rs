//! Names the periods in which clients were not served.

use keyquake_invariants::{Anomaly, Invariant};
use keyquake_judge::{Severity, Violation};

use super::{Kind, Name};
use crate::context::FindingContext;

pub const DURING_FAULT: &str = "disks: majority-unserved";

/// Returns the name of an outage.
pub fn name(invariant: &str, violation: &Violation, context: &FindingContext) -> Option<Name> {
    let anomaly = Anomaly::parse(&violation.anomaly).filter(|_| invariant == Invariant::Avail)?;
    let is_of_node = violation.location.node.is_some();
    let (signature, title) = match anomaly {
        Anomaly::Unavailable => {
            let operations = Vec::from_iter(context.operations(violation));
            let are_writes = !operations.is_empty() && operations.iter().all(|one| one.changes);
            let what = violation
                .about
                .as_deref()
                .or(are_writes.then_some("writes"));
            let subject = if is_of_node { "A node" } else { "The cluster" };
            (
                unavailable(what.unwrap_or("operations"), violation),
                format!("{subject} does not serve {}", what.unwrap_or("requests")),
            )
        }
        Anomaly::MajorityUnserved if is_of_node => (
            format!("{DURING_FAULT} at a node"),
            "A healthy node stops serving requests during a fault".to_owned(),
        ),
        Anomaly::MajorityUnserved => (
            DURING_FAULT.to_owned(),
            "A healthy majority stops serving requests during a fault".to_owned(),
        ),
        Anomaly::LeadersApart => (
            "clients: refused while different nodes lead the Raft groups".to_owned(),
            "Requests are rejected while the Raft groups have different leaders".to_owned(),
        ),
        Anomaly::Rejected => {
            let what = violation.about.as_deref().unwrap_or("requests");
            (
                format!("clients: valid {what} are rejected"),
                format!("A healthy store rejects some valid {what}"),
            )
        }
        _ => return None,
    };
    Some(Name {
        kind: Kind::Service,
        signature,
        title,
        severity: Severity::Availability,
    })
}

/// Returns the signature of an outage of these requests.
pub fn unavailable(requests: &str, violation: &Violation) -> String {
    let location = if violation.location.node.is_some() {
        "at a node"
    } else {
        "anywhere"
    };
    format!("clients: no {requests} succeed {location}")
}
