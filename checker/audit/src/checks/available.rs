//! Checks AVAIL: after all faults have healed, every member responds to the clients that connect to it.

use std::path::Path;

use keyquake_invariants::{Anomaly, Invariant};
use keyquake_record::{Location, Place, Violation};

use super::{AuditState, Basis, DiskInvariant};
use crate::evidence::{CatchUp, MemberService, ReplicaProgress};
use crate::violation::{Violations, violation};
use crate::wording::list;

const ID: Invariant = Invariant::Avail;
pub(super) const INVARIANT: DiskInvariant = DiskInvariant {
    id: ID,
    needs: &[],
    new_checker: |_, _| Box::new(verdict),
};

fn verdict(all: &mut AuditState<'_>) -> Option<Basis> {
    let evidence = all.known.evidence()?;
    let starved = evidence.starved_at_the_end();
    let replicas = evidence.index.settled.as_ref()?;
    let unknown = services(replicas, starved.as_deref(), &mut all.findings);
    let queried = replicas.nodes.iter().filter(|one| one.service.is_some());
    (!unknown.is_empty()).then(|| Basis::new(queried.count() as u64, Err(unknown.join("; "))))
}

/// Adds a violation for each member that is not serving requests.
///
/// If the host was `starved` of CPU, a member that is running but unresponsive may just be slow. It gets no violation.
/// Instead, the function returns a message for it, which makes the verdict inconclusive. A member that exited always
/// gets a violation.
fn services(replicas: &CatchUp, starved: Option<&str>, findings: &mut Violations) -> Vec<String> {
    let mut unknown = Vec::new();
    let waited_s = replicas.waited_ns / 1_000_000_000;
    for ReplicaProgress { node, service, .. } in &replicas.nodes {
        let Some(service) = service else { continue };
        let Some((anomaly, mut text)) = unserved(node, service, waited_s) else {
            continue;
        };
        let has_same_errors = |other: &&ReplicaProgress| {
            other.node != *node
                && other
                    .service
                    .as_ref()
                    .is_some_and(|other| other.protocols == service.protocols)
        };
        let others = list(
            replicas
                .nodes
                .iter()
                .filter(has_same_errors)
                .map(|other| &other.node),
        );
        if anomaly == Anomaly::MemberUnserved && !others.is_empty() {
            text += &format!("; the same error occurs on {others}");
        }
        if let Some(why) = starved.filter(|_| service.ended.is_none()) {
            unknown.push(format!("{text}; however, {why}"));
            continue;
        }
        let location = Location::new(node, Place::Other, Path::new(""));
        let found = Violation {
            said: service.log_line.clone(),
            ..violation(anomaly, location, text)
        };
        findings.push(ID, anomaly, found);
    }
    unknown
}

/// Returns the anomaly and its explanation if a member is not serving requests.
fn unserved(node: &str, service: &MemberService, waited_s: u64) -> Option<(Anomaly, String)> {
    if let Some(exit_status) = &service.ended {
        let text = format!("{node} is down at the end of the run: its process {exit_status}");
        return Some((Anomaly::MemberDown, text));
    }
    let protocols = service.protocols.iter();
    let silent = protocols
        .filter_map(|(protocol, why)| Some((protocol, why.as_ref()?)))
        .map(|(protocol, why)| match service.protocols.len() {
            // A store with a single protocol records it under the default name, whichever protocol it is.
            1 => format!("({why})"),
            _ => format!("over {protocol} ({why})"),
        });
    let silent = Vec::from_iter(silent).join(" or ");
    (!silent.is_empty()).then(|| {
        let text = format!(
            "{node} is running but does not serve clients {silent}, although all faults had healed and it had \
             {waited_s} s to recover"
        );
        (Anomaly::MemberUnserved, text)
    })
}
