//! Reports the nodes that joined the cluster and never received its keys.

use keyquake_invariants::Anomaly;
use keyquake_judge::Severity;
use keyquake_record::node_position;

use super::disks::{DIFFERENCES, WITHOUT_KEYS};
use super::{Defect, Kind, Name};
use crate::context::FindingContext;

/// The signature of a node that was added or replaced, and never received the cluster's keys.
const JOINED_WITHOUT_KEYS: &str = "nodes: a node that joined has no keys";

/// Names the findings that merely restate that such a node has no sidecar after that defect. The node's other findings
/// may have other causes, so they keep their names.
pub fn unify(defects: &mut Vec<Defect<'_>>, context: &FindingContext) {
    let rename = |defect: &mut Defect<'_>| {
        defect.is_symptom = !defect.violation.is_any(&WITHOUT_KEYS);
        defect.circumstances.clear();
        defect.name = Name {
            kind: Kind::Keys,
            signature: JOINED_WITHOUT_KEYS.to_owned(),
            title: "A node that joins the cluster gets no keys".to_owned(),
            severity: Severity::DataLoss,
        };
    };
    for &node in &context.without_keys {
        let Some(since_ns) = context.joined_at(node) else {
            continue;
        };
        let is_on_node = |one: &Defect<'_>| {
            // A membership step is recorded against the cluster rather than a node, even if the new node halts.
            let joining = || {
                context
                    .member_at(one.time_ns())
                    .filter(|_| one.name.kind == Kind::Process)
            };
            one.node().and_then(node_position).or_else(joining) == Some(node)
                && one.time_ns() >= since_ns
                && !one.is_of_clients()
        };
        let restates = |one: &Defect<'_>| is_on_node(one) && shows_missing_sidecar(one);
        if defects.iter().any(restates) {
            defects
                .iter_mut()
                .filter(|one| restates(one))
                .for_each(rename);
        } else if let Some(mut witness) = defects.iter().find(|one| is_on_node(one)).cloned() {
            // Only the run's observations show the missing sidecar, so illustrate it with another finding of the node.
            rename(&mut witness);
            defects.push(witness);
        }
    }
}

fn shows_missing_sidecar(defect: &Defect<'_>) -> bool {
    defect.violation.is_any(&WITHOUT_KEYS)
        || defect.violation.is_any(&DIFFERENCES)
        || defect.violation.anomaly == Anomaly::SnapshotLosesCutover
}

/// Returns whether [`unify`] copied this defect to illustrate a node without keys.
pub fn is_witness(defect: &Defect<'_>) -> bool {
    defect.name.signature == JOINED_WITHOUT_KEYS && !shows_missing_sidecar(defect)
}

/// Returns the expected behavior to report for a node that joined without keys. The node's findings cannot provide it,
/// because they may show only the effects of the missing keys.
pub fn expectation(defect: &Defect<'_>) -> Option<String> {
    let node = defect.node().unwrap_or("the node");
    (defect.name.signature == JOINED_WITHOUT_KEYS).then(|| {
        format!("{node} receives the cluster's keys when it joins, but it never wrote its key file (sidecar)")
    })
}
