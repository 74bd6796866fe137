//! Merges the findings of a broken node into the finding that explains why it is broken. For example, a node is broken
//! if it joined without keys, or if it started although a startup guard should have stopped it.

use keyquake_record::{FindingFacts, SubjectKind, node_position};
use keyquake_rollout::Outcome;

use super::disks::WITHOUT_KEYS;
use super::{Defect, Kind};
use crate::context::FindingContext;

/// The signature of a node that was added or replaced, and never received the cluster's keys.
pub const JOINED_WITHOUT_KEYS: &str = "nodes: a node that joined has no keys";

/// Renames every later defect of a broken node after the defect that broke it, so that they are reported together. Data
/// loss and exposed secrets keep their own names.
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
        // A membership step is recorded against the cluster rather than a node, even if the new node halts.
        let is_its_step = |one: &Defect<'_>| {
            one.kind == Kind::Process
                && context.and_then(|context| context.member_at(one.time_ns()))
                    == node_position(&node)
        };
        let follows = |one: &&mut Defect<'_>| {
            (one.node() == Some(&*node) || is_its_step(one))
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

/// Returns the expected behavior to report for a node that joined without keys. The node's findings cannot provide it,
/// because they may show only the effects of the missing keys.
pub fn expectation(defect: &Defect<'_>) -> Option<String> {
    let node = defect.node().unwrap_or("the node");
    (defect.name == JOINED_WITHOUT_KEYS).then(|| {
        format!(
            "{node} receives the cluster's keys when it joins. The observed failure occurred because the node never \
             wrote its key file (sidecar)"
        )
    })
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

/// Whether a node ran or joined when it should have been rejected, or modified its files during a rejected start.
fn breaks_node(defect: &Defect<'_>, node: u16, context: &FindingContext) -> bool {
    let is_on_node = defect.node().and_then(node_position) == Some(node);
    match observed(defect) {
        Some((_, Outcome::Changed)) => is_on_node,
        Some((_, Outcome::Accepted)) => {
            needed_rejection(defect, context) && context.member_at(defect.time_ns()) == Some(node)
        }
        _ => is_on_node && missed_guard(defect, context),
    }
}

/// Whether a node started even though a startup guard should have stopped it.
pub fn missed_guard(defect: &Defect<'_>, context: &FindingContext) -> bool {
    matches!(
        observed(defect),
        Some((SubjectKind::Start, Outcome::Serves | Outcome::Halts(_)))
    ) && needed_rejection(defect, context)
}

fn needed_rejection(defect: &Defect<'_>, context: &FindingContext) -> bool {
    matches!(
        context.expected_at(defect.time_ns()),
        Some(Outcome::Refused(_))
    )
}

fn observed(defect: &Defect<'_>) -> Option<(SubjectKind, Outcome)> {
    match defect.finding.circumstances()? {
        FindingFacts::Step { subject, observed } => Some((subject.kind, observed)),
        FindingFacts::StaleRead { .. } => None,
    }
}
