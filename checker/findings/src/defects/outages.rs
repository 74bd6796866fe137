//! Names the periods in which clients were not served.

use keyquake_invariants::{Anomaly, Invariant};
use keyquake_judge::Finding;

use super::{Kind, Name};
use crate::context::FindingContext;
use crate::severity::Severity;

const DURING_FAULT: &str = "disks: majority-unserved";

/// Returns the name of an outage, and its signature in earlier releases.
pub fn name(
    invariant: &str,
    finding: &Finding,
    context: &FindingContext,
) -> Option<(Name, String)> {
    let anomaly = Anomaly::parse(&finding.anomaly).filter(|_| invariant == Invariant::Avail)?;
    let is_of_node = finding.location.node.is_some();
    let (signature, title) = match anomaly {
        Anomaly::Unavailable => {
            let operations = Vec::from_iter(context.operations(finding));
            let are_writes = !operations.is_empty() && operations.iter().all(|one| one.changes);
            let what = finding.about.as_deref().or(are_writes.then_some("writes"));
            let (location, subject) = if is_of_node {
                ("at a node", "A node")
            } else {
                ("anywhere", "The cluster")
            };
            (
                format!(
                    "clients: no {} succeed {location}",
                    what.unwrap_or("operations")
                ),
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
        _ => return None,
    };
    let released = match anomaly {
        Anomaly::MajorityUnserved => DURING_FAULT.to_owned(),
        _ => signature.clone(),
    };
    let name = Name {
        kind: Kind::Service,
        signature,
        title,
        severity: Severity::Availability,
    };
    Some((name, released))
}
