//! Merges everything that follows on a node in a broken state into the finding that describes that state.

use keyquake_record::{FindingFacts, SubjectKind, node_position};
use keyquake_rollout::Outcome;

use super::disks::WITHOUT_KEYS;
use super::{Defect, Kind};
use crate::context::FindingContext;

/// The signature of a node that was added or replaced, and never received the cluster's keys.
pub const JOINED_WITHOUT_KEYS: &str = "nodes: a node that joined has no keys";

/// Gives the defects of each broken node the name of its state. Lost data and exposed secrets keep their own names.
pub fn unify(defects: &mut [Defect<'_>], context: Option<&FindingContext>) {
    let mut nodes = Vec::from_iter(
        defects
            .iter()
            .filter_map(|one| one.node().map(str::to_owned)),
    );
    nodes.sort();
    nodes.dedup();
    for node in nodes {
        let Some(state) = state(&node, defects, context) else {
            continue;
        };
        let follows = |one: &&mut Defect<'_>| {
            one.node() == Some(&*node)
                && one.time_ns() >= state.since_ns
                && !one.is_of_clients()
                && !one.severity().is_critical()
        };
        for defect in defects.iter_mut().filter(follows) {
            let is_state = defect.name == state.name
                || state.kind == Kind::Keys && defect.finding.is_any(&WITHOUT_KEYS);
            defect.is_symptom = !is_state;
            defect.name.clone_from(&state.name);
            defect.kind = state.kind;
            defect.circumstances.clear();
        }
    }
}

struct BrokenState {
    name: String,
    kind: Kind,
    since_ns: u64,
}

fn state(
    node: &str,
    defects: &[Defect<'_>],
    context: Option<&FindingContext>,
) -> Option<BrokenState> {
    let (context, position) = context.zip(node_position(node))?;
    if let Some(since_ns) = context.joined_at(position)
        && context.without_keys.contains(&position)
    {
        return Some(BrokenState {
            name: JOINED_WITHOUT_KEYS.to_owned(),
            kind: Kind::Keys,
            since_ns,
        });
    }
    let first = defects
        .iter()
        .filter(|one| breaks_node(one, position, context))
        .min_by_key(|one| one.time_ns())?;
    Some(BrokenState {
        name: first.name.clone(),
        kind: first.kind,
        since_ns: first.time_ns(),
    })
}

/// Whether a node ran or joined although it had to be rejected, or a rejected start modified its files.
fn breaks_node(defect: &Defect<'_>, node: u16, context: &FindingContext) -> bool {
    let Some(FindingFacts::Step { subject, observed }) = defect.finding.circumstances() else {
        return false;
    };
    let is_on_node = defect.node().and_then(node_position) == Some(node);
    let needed_rejection = matches!(
        context.expected_at(defect.time_ns()),
        Some(Outcome::Refused(_))
    );
    match observed {
        Outcome::Changed => is_on_node,
        Outcome::Serves | Outcome::Halts(_) => {
            is_on_node && needed_rejection && subject.kind == SubjectKind::Start
        }
        Outcome::Accepted => needed_rejection && context.is_membership_step(defect.time_ns(), node),
        _ => false,
    }
}
