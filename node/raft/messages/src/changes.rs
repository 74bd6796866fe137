//! Membership changes, either of a single node or of several nodes through joint consensus.

use std::borrow::Cow;
use std::collections::BTreeSet;

use crate::eraftpb::{
    ConfChange, ConfChangeSingle, ConfChangeTransition, ConfChangeType, ConfChangeV2, ConfState,
};

/// Creates the part of a membership change that affects one node.
#[must_use]
pub fn new_conf_change_single(node_id: u64, kind: ConfChangeType) -> ConfChangeSingle {
    ConfChangeSingle {
        change_type: kind.into(),
        node_id,
    }
}

/// Returns true if two configurations have the same members in the same roles.
#[must_use]
pub fn conf_state_eq(one: &ConfState, other: &ConfState) -> bool {
    let roles = |state: &ConfState| {
        [
            &state.voters,
            &state.learners,
            &state.voters_outgoing,
            &state.learners_next,
        ]
        .map(|nodes| nodes.iter().copied().collect::<BTreeSet<_>>())
    };
    one.auto_leave == other.auto_leave && roles(one) == roles(other)
}

/// A membership change in either the v1 or the v2 format.
pub trait ConfChangeI {
    /// Converts the change to the v2 format.
    fn into_v2(self) -> ConfChangeV2;

    /// Returns the change in the v2 format, borrowed if no conversion is needed.
    fn as_v2(&self) -> Cow<'_, ConfChangeV2>;

    /// Returns the change if it is in the v1 format.
    fn as_v1(&self) -> Option<&ConfChange>;
}

impl ConfChangeI for ConfChange {
    fn into_v2(self) -> ConfChangeV2 {
        ConfChangeV2 {
            transition: ConfChangeTransition::Auto.into(),
            changes: vec![new_conf_change_single(self.node_id, self.change_type())],
            context: self.context,
        }
    }

    fn as_v2(&self) -> Cow<'_, ConfChangeV2> {
        Cow::Owned(self.clone().into_v2())
    }

    fn as_v1(&self) -> Option<&ConfChange> {
        Some(self)
    }
}

impl ConfChangeI for ConfChangeV2 {
    fn into_v2(self) -> ConfChangeV2 {
        self
    }

    fn as_v2(&self) -> Cow<'_, ConfChangeV2> {
        Cow::Borrowed(self)
    }

    fn as_v1(&self) -> Option<&ConfChange> {
        None
    }
}

impl ConfChangeV2 {
    /// Returns `Some(auto_leave)` if the change enters joint consensus. `auto_leave` is true if the cluster then leaves
    /// joint consensus automatically.
    #[must_use]
    pub fn enter_joint(&self) -> Option<bool> {
        match self.transition() {
            ConfChangeTransition::Auto if self.changes.len() <= 1 => None,
            ConfChangeTransition::Auto | ConfChangeTransition::Implicit => Some(true),
            ConfChangeTransition::Explicit => Some(false),
        }
    }

    /// Returns true if the change leaves joint consensus. Such a change is empty and requests no transition.
    #[must_use]
    pub fn leave_joint(&self) -> bool {
        self.transition() == ConfChangeTransition::Auto && self.changes.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn change(transition: ConfChangeTransition, nodes: u64) -> ConfChangeV2 {
        ConfChangeV2 {
            transition: transition.into(),
            changes: (0..nodes)
                .map(|node| new_conf_change_single(node, ConfChangeType::AddNode))
                .collect(),
            ..ConfChangeV2::default()
        }
    }

    #[test]
    fn only_single_auto_change_skips_joint_consensus() {
        use ConfChangeTransition::{Auto, Explicit, Implicit};
        let joint = |transition, nodes| change(transition, nodes).enter_joint();
        assert_eq!(joint(Auto, 0), None);
        assert_eq!(joint(Auto, 1), None);
        assert_eq!(joint(Auto, 2), Some(true));
        assert_eq!(joint(Implicit, 1), Some(true));
        assert_eq!(joint(Explicit, 1), Some(false));
        assert!(change(Auto, 0).leave_joint());
        assert!(!change(Auto, 1).leave_joint());
        assert!(!change(Explicit, 0).leave_joint());
    }

    #[test]
    fn conf_state_eq_ignores_order_but_not_roles() {
        let state = |voters: &[u64], learners: &[u64]| ConfState {
            voters: voters.to_vec(),
            learners: learners.to_vec(),
            ..ConfState::default()
        };
        assert!(conf_state_eq(
            &state(&[1, 2, 3], &[]),
            &state(&[3, 1, 2], &[])
        ));
        assert!(!conf_state_eq(
            &state(&[1, 2, 3], &[]),
            &state(&[1, 2], &[3])
        ));
        assert!(!conf_state_eq(
            &state(&[1, 2], &[]),
            &state(&[1, 2, 3], &[])
        ));
    }
}
