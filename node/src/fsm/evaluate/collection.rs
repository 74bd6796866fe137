//! The shared representation of hashes, sets and sorted sets: a head row with the type and the number of members,
//! plus one row per member.

use super::replies::{count, integer};
use super::{StepError, StepResult, head, seeded};
use crate::fsm::view::{Member, Value};
use crate::fsm::{FsmError, View, rows};
use crate::wire::{self, Kind};

/// A collection that is being read or modified. An empty collection is the same as a missing key.
pub(super) struct Collection<'k> {
    key: &'k [u8],
    kind: Kind,
    members: u64,
    expires_at: u64,
}

impl<'k> Collection<'k> {
    /// Opens the collection at a key. It is empty if the key does not exist.
    ///
    /// # Errors
    /// Fails if the key holds a different type.
    pub(super) fn open(view: &View<'_>, key: &'k [u8], kind: Kind) -> Result<Self, StepError> {
        let (members, expires_at) = head::size_and_expiry(view, key, kind)?;
        Ok(Self {
            key,
            kind,
            members,
            expires_at,
        })
    }

    /// Returns the value of a member, or `None` if it is not in the collection.
    pub(super) fn get(&self, view: &View<'_>, member: &[u8]) -> Result<Option<Vec<u8>>, FsmError> {
        match self.members {
            0 => Ok(None),
            _ => {
                let row = rows::member(self.key, member);
                let found = view.get(&row)?;
                Ok(found.or_else(|| view.deleted_field(self.kind, &row)))
            }
        }
    }

    /// Returns all members and their values in byte order.
    pub(super) fn all(&self, view: &View<'_>) -> Result<Vec<Member>, FsmError> {
        match self.members {
            0 => Ok(Vec::new()),
            _ => view.below(&rows::members(self.key)),
        }
    }

    /// Sets the value of a member. Returns true if the member is new.
    pub(super) fn insert(
        &mut self,
        view: &mut View<'_>,
        member: &[u8],
        body: Vec<u8>,
    ) -> Result<bool, FsmError> {
        let is_new = self.get(view, member)?.is_none();
        if is_new {
            if self.members == 0 {
                head::erase(view, self.key)?;
                seeded::notice_last_member(view, self.key)?;
            }
            self.resize(view, self.members + 1);
        }
        view.put(rows::member(self.key, member), body);
        Ok(is_new)
    }

    /// Removes a member. Returns true if it existed.
    fn remove(&mut self, view: &mut View<'_>, member: &[u8]) -> Result<bool, FsmError> {
        let was_there = self.get(view, member)?.is_some();
        if was_there {
            if !seeded::keeps_last_member(self.kind, self.members) {
                view.remove(rows::member(self.key, member));
            }
            self.resize(view, self.members - 1);
        }
        Ok(was_there)
    }

    fn resize(&mut self, view: &mut View<'_>, members: u64) {
        self.members = members;
        let row = rows::collection(self.key);
        if members == 0 {
            return view.remove(row);
        }
        let body = [&[self.kind as u8][..], &members.to_le_bytes()].concat();
        let expires_at = self.expires_at;
        view.put_value(row, Value { body, expires_at });
    }
}

pub(super) fn size(view: &View<'_>, size: &wire::Size) -> StepResult {
    let collection = Collection::open(view, &size.key, size.kind())?;
    Ok(count(collection.members))
}

pub(super) fn contains(view: &View<'_>, contains: &wire::Contains) -> StepResult {
    let collection = Collection::open(view, &contains.key, contains.kind())?;
    let found = collection.get(view, &contains.member)?;
    Ok(integer(i64::from(found.is_some())))
}

pub(super) fn remove(view: &mut View<'_>, remove: &wire::Remove) -> StepResult {
    let mut collection = Collection::open(view, &remove.key, remove.kind())?;
    let mut removed = 0;
    for member in &remove.members {
        removed += u64::from(collection.remove(view, member)?);
    }
    Ok(count(removed))
}
