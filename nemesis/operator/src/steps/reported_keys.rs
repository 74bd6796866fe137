//! Compares the keys that the nodes report before and after a call.

use std::collections::BTreeMap;

use super::StepContext;
use crate::operator::KeyState;

/// Returns a node whose keys after a rejected call differ from all keys reported before the call. This ignores a
/// lagging node that has caught up, and a node whose earlier keys are unknown.
pub(super) fn changed(
    before: &BTreeMap<u16, KeyState>,
    after: &BTreeMap<u16, KeyState>,
) -> Option<(u16, KeyState)> {
    let is_new = |(node, keys): &(&u16, &KeyState)| {
        before.contains_key(node) && before.values().all(|was| was != *keys)
    };
    let (node, keys) = after.iter().find(is_new)?;
    Some((*node, *keys))
}

/// Returns an active key in `after` that is older than the one in `before`. `history` has the node's earlier reports.
pub(super) fn reactivated(
    history: &[KeyState],
    before: &KeyState,
    after: &KeyState,
) -> Option<u32> {
    let older = |key: fn(&KeyState) -> u32| {
        let first_seen = |state| {
            history
                .iter()
                .position(|one| key(one) != 0 && key(one) == key(state))
        };
        (first_seen(after)? < first_seen(before)?).then(|| key(after))
    };
    older(|state| state.storage_key).or(older(|state| state.raft_key))
}

/// Returns whether `after` differs from an earlier state with keys only in its active keys.
pub(super) fn is_rotated(before: &BTreeMap<u16, KeyState>, after: KeyState) -> bool {
    let cutovers = |keys: &KeyState| (keys.storage_cutover, keys.raft_cutover);
    before
        .values()
        .any(|was| was.storage_key != 0 && cutovers(was) == cutovers(&after))
}

pub(super) async fn may_rotate_on_startup(context: &StepContext<'_>) -> bool {
    for node in 0..context.run.cluster.node_count() {
        if let Ok(spec) = context.run.cluster.spec(node).await
            && context
                .operator
                .setup(&spec)
                .is_ok_and(|setup| setup.rotate_on_startup)
        {
            return true;
        }
    }
    false
}

/// Returns the keys that each node reports, omitting nodes that don't respond.
pub(super) async fn keys(context: &StepContext<'_>) -> BTreeMap<u16, KeyState> {
    let (mut all, reachability) = (BTreeMap::new(), context.reachability());
    for node in 0..context.run.cluster.node_count() {
        if !reachability.runs(node) {
            continue;
        }
        if let Some(keys) = context.operator.keys(node).await {
            all.insert(node, keys);
        } else if context.operator.has_no_keys(node).await {
            all.insert(node, KeyState::default());
        }
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shown(keys: &[(u16, u32)]) -> BTreeMap<u16, KeyState> {
        let state = |&(node, storage_key): &(u16, u32)| {
            let state = KeyState {
                storage_key,
                ..KeyState::default()
            };
            (node, state)
        };
        keys.iter().map(state).collect()
    }

    #[test]
    fn only_previously_unseen_keys_are_a_change() {
        let node = |before: &[(u16, u32)], after: &[(u16, u32)]| {
            changed(&shown(before), &shown(after)).map(|(node, _)| node)
        };
        let before = [(0, 7), (1, 7), (2, 5)];
        assert_eq!(
            node(&before, &[(0, 7), (1, 7), (2, 7)]),
            None,
            "it has caught up"
        );
        assert_eq!(node(&before, &[(0, 7)]), None);
        assert_eq!(node(&before, &[(0, 7), (1, 9)]), Some(1));
        assert_eq!(
            node(&[(0, 7)], &[(0, 7), (1, 3)]),
            None,
            "its earlier keys are unknown"
        );
        assert_eq!(node(&[(0, 7)], &[(0, 3)]), Some(0), "old keys are back");
        assert_eq!(node(&[(2, 0)], &[(2, 7)]), Some(2), "it had no keys");
        assert_eq!(node(&[], &[(2, 7)]), None);
        assert_eq!(node(&[], &[]), None);
    }

    #[test]
    fn only_a_replaced_key_is_reactivated() {
        let keys = |(storage_key, raft_key)| KeyState {
            storage_key,
            raft_key,
            ..KeyState::default()
        };
        let history = [(0, 0), (9, 8), (9, 7), (5, 7)].map(keys);
        let key = |before, after| reactivated(&history, &keys(before), &keys(after));
        assert_eq!(key((5, 7), (5, 8)), Some(8));
        assert_eq!(key((5, 7), (9, 7)), Some(9));
        assert_eq!(key((5, 7), (5, 7)), None);
        assert_eq!(key((5, 7), (5, 3)), None, "the first request was lost");
        assert_eq!(key((9, 8), (5, 7)), None, "a wiped node catches up");
        assert_eq!(key((5, 7), (0, 0)), None, "it has no keys");
    }

    #[test]
    fn a_rotation_explains_neither_a_cutover_nor_a_bootstrap() {
        let keys = |storage_key, raft_cutover| KeyState {
            storage_key,
            raft_cutover,
            ..KeyState::default()
        };
        assert!(is_rotated(&[(0, keys(1, 0))].into(), keys(2, 0)));
        assert!(!is_rotated(&[(0, keys(1, 0))].into(), keys(2, 9)));
        assert!(!is_rotated(&[(0, keys(0, 0))].into(), keys(2, 0)));
    }
}
