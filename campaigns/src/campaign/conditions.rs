//! Describes what each entry of a plan does, and the state in which it finds the cluster.
//!
//! There are deliberately few conditions. Two occurrences of a bug share dozens of plan features by chance, but only
//! one or two of these.

use std::collections::BTreeSet;
use std::fmt;

use keyquake_nemesis::{PlannedFault, Target};
use keyquake_operator::{ADMIN, Call, MEMBER, ROLL, ROTATE_KEY, SAVE};
use keyquake_plan::{Encryption, Plan};

use crate::findings::masking::NO_SNAPSHOTS;

/// The admin calls that replace a key.
pub(super) const ROTATIONS: [Call; 2] = [Call::RotateStorage, Call::RotateRaft];

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Condition {
    /// The name of the entry's call, task or kind.
    Entry(String),
    /// The entry may restart a node.
    Restart,
    /// The entry is a request that is outdated or deliberately wrong.
    UnusualRequest,
    /// The entry has a trigger, and interrupts the entry with this name.
    During(String),
    Keys,
    Snapshots,
    AfterRotation,
    AfterMemberChange,
    Empty,
    SingleNode,
    Groups,
    Variant(String),
}

pub(super) type Conditions = BTreeSet<Condition>;

impl Condition {
    /// Returns whether the condition describes the entry rather than the cluster.
    pub fn is_action(&self) -> bool {
        matches!(self, Self::Entry(_) | Self::Restart | Self::UnusualRequest)
    }
}

impl fmt::Display for Condition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Entry(name) => write!(f, "`{name}`"),
            Self::Restart => f.write_str("a restart"),
            Self::UnusualRequest => f.write_str("an outdated or invalid request"),
            Self::During(name) => write!(f, "during `{name}`"),
            Self::Keys => f.write_str("with encryption keys"),
            Self::Snapshots => f.write_str("with snapshots"),
            Self::AfterRotation => f.write_str("after a key rotation"),
            Self::AfterMemberChange => f.write_str("after a membership change"),
            Self::Empty => f.write_str("on an empty store"),
            Self::SingleNode => f.write_str("on a single node"),
            Self::Groups => f.write_str("with several Raft groups"),
            Self::Variant(name) => write!(f, "in variant `{name}`"),
        }
    }
}

/// Returns the conditions of each entry of a schedule for this plan, assuming that the calls to `leader` are accepted.
pub(super) fn conditions(plan: &Plan, schedule: &[PlannedFault]) -> Vec<Conditions> {
    let cluster = &plan.cluster;
    let has_snapshots = (keyquake_systems::facts(cluster.system).has_bounded_log()
        || cluster.snapshot_every.is_some())
        && cluster.snapshot_every < Some(NO_SNAPSHOTS);
    let mut state = those([
        (cluster.encryption != Encryption::Off, Condition::Keys),
        (has_snapshots, Condition::Snapshots),
        (cluster.nodes == 1, Condition::SingleNode),
        (cluster.groups > 1, Condition::Groups),
    ]);
    state.extend(cluster.variant.clone().map(Condition::Variant));
    let mut last_timed = None;
    let mut all = Vec::new();
    for entry in schedule {
        if entry.when.is_none() {
            last_timed = Some(entry);
        }
        let anchor = last_timed.unwrap_or(entry);
        let is_empty = plan.workloads.iter().all(|one| anchor.at < one.starts_at);
        let own = those([
            (true, Condition::Entry(name(entry))),
            (restarts(entry), Condition::Restart),
            (
                is_unusual(entry, state.contains(&Condition::Keys)),
                Condition::UnusualRequest,
            ),
            (anchor != entry, Condition::During(name(anchor))),
            (is_empty, Condition::Empty),
        ]);
        all.push(&own | &state);
        let calls = |call: Call| entry.call() == Some(call.as_str());
        let rotates = entry.kind == &ROTATE_KEY || ROTATIONS.into_iter().any(calls);
        state.extend(those([
            (
                calls(Call::Bootstrap) && entry.target == Target::Leader,
                Condition::Keys,
            ),
            (rotates, Condition::AfterRotation),
            (entry.kind == &MEMBER, Condition::AfterMemberChange),
        ]));
    }
    all
}

fn is_unusual(entry: &PlannedFault, has_keys: bool) -> bool {
    let has = |field: &str| entry.details.contains_key(field);
    let text = |field: &str| entry.details.get(field).and_then(toml::Value::as_str);
    if entry.kind == &MEMBER {
        return has_keys && text("encryption") == Some("off");
    }
    let is_out_of_order = has_keys == (entry.call() == Some(Call::Bootstrap.as_str()));
    entry.kind == &ADMIN
        && (is_out_of_order || text("send") == Some("older") || has("epoch") || has("mistake"))
}

fn those<const N: usize>(all: [(bool, Condition); N]) -> Conditions {
    all.into_iter()
        .filter_map(|(holds, condition)| holds.then_some(condition))
        .collect()
}

pub(crate) fn name(entry: &PlannedFault) -> String {
    entry.call().unwrap_or(entry.kind.name).to_owned()
}

pub(crate) fn restarts(entry: &PlannedFault) -> bool {
    match entry.kind {
        kind if kind == &ROTATE_KEY => entry.call().is_none(),
        kind if kind.step => kind == &ROLL || kind == &SAVE,
        kind => kind.may_terminate_nodes(),
    }
}
