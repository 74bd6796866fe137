//! Computes the state after a rewrap or a retirement.

use bytes::Bytes;

use super::state::State;
use crate::bugs::{self, Bug};

/// Replaces the wrapped bytes of the listed keys. Keys are merged by ID, because a rotation or a retirement may have
/// been committed since the leader read them.
pub(super) fn rewrapped(state: &State, wraps: &[(u32, Bytes)]) -> State {
    let mut next = state.clone();
    for key in &mut next.keys {
        if let Some((_, wrapped)) = wraps.iter().find(|(id, _)| *id == key.id) {
            key.wrapped = wrapped.clone();
        }
    }
    if bugs::on(Bug::RewrapStaleKeys) {
        super::seeded::keep_only(&mut next, wraps);
    }
    next.needs_release_9 = true;
    next
}

/// Removes a key. Returns `None` if the key is unknown or active.
pub(super) fn retired(state: &State, id: u32) -> Option<State> {
    state.key(id).filter(|_| !state.is_active(id))?;
    let mut next = state.clone();
    next.keys.retain(|key| key.id != id);
    next.retired.push(id);
    next.needs_release_9 = true;
    Some(next)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::encryption::payload::{KeyEntry, Purpose};
    use crate::encryption::state::{Active, KnownKey};

    fn state() -> State {
        let key = |id, purpose| KnownKey {
            id,
            purpose,
            wrapped: Bytes::from_static(b"old"),
        };
        State {
            active: Active {
                storage: 3,
                raft: 2,
            },
            keys: vec![
                key(1, Purpose::Storage),
                key(2, Purpose::Raft),
                key(3, Purpose::Storage),
            ],
            ..State::default()
        }
    }

    #[test]
    fn rewrap_keeps_unlisted_keys_and_adds_none() {
        let new = Bytes::from_static(b"new");
        let next = rewrapped(&state(), &[(1, new.clone()), (9, new)]);
        let keys = Vec::from_iter(next.keys.iter().map(|key| (key.id, &key.wrapped[..])));
        assert_eq!(keys, [(1, &b"new"[..]), (2, b"old"), (3, b"old")]);
        assert_eq!(next.active, state().active);
    }

    #[test]
    fn only_an_inactive_key_is_retired() {
        assert_eq!(
            [2, 3, 9].map(|id| retired(&state(), id)),
            [None, None, None]
        );
        let next = retired(&state(), 1).unwrap();
        assert_eq!((next.key(1), &next.retired[..]), (None, &[1][..]));
    }

    #[test]
    fn entries_round_trip_and_reject_truncation() {
        let wraps = vec![
            (1, Bytes::from_static(b"one")),
            (2, Bytes::from_static(b"two")),
        ];
        for entry in [KeyEntry::Rewrap(wraps), KeyEntry::Retire(7)] {
            let bytes = entry.encode();
            assert!(KeyEntry::decode(&bytes[..bytes.len() - 1]).is_err());
            assert_eq!(KeyEntry::decode(&bytes), Ok(entry));
        }
    }
}
