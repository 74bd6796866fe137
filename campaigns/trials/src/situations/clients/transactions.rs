//! Finds concurrent transactions that write the same key.

use std::collections::{BTreeMap, BTreeSet};

use elle_rs::history::{Key, Kind};
use keyquake_systems::Sharding;

use super::requests::Request;

pub(super) struct Conflicts {
    sharding: Sharding,
    pub multi_key: Overlap,
    pub cross_group: Overlap,
}

impl Conflicts {
    pub fn new(sharding: Sharding) -> Self {
        Self {
            sharding,
            multi_key: Overlap::default(),
            cross_group: Overlap::default(),
        }
    }

    pub fn see(&mut self, request: &Request) {
        let Some((first, rest)) = request.written.split_first() else {
            return;
        };
        if rest.iter().any(|key| key != first) {
            self.multi_key.see(request);
        }
        if rest
            .iter()
            .any(|key| self.sharding.group_of(*key) != self.sharding.group_of(*first))
        {
            self.cross_group.see(request);
        }
    }
}

/// Searches for two overlapping transactions on one key, at least one of which committed.
#[derive(Default)]
pub(super) struct Overlap {
    pub is_found: bool,
    latest: BTreeMap<Key, Completions>,
}

/// When the last transaction on a key completed, and when the last committed one did.
#[derive(Default)]
struct Completions {
    any_ns: u64,
    committed_ns: u64,
}

impl Overlap {
    /// The transactions on a key must arrive in the order of their completion.
    fn see(&mut self, transaction: &Request) {
        if self.is_found {
            return;
        }
        for &key in BTreeSet::from_iter(&transaction.written) {
            let latest = self.latest.entry(key).or_default();
            if transaction.outcome == Kind::Ok {
                self.is_found |= transaction.invoked_ns < latest.any_ns;
                latest.committed_ns = transaction.completed_ns;
            } else {
                self.is_found |= transaction.invoked_ns < latest.committed_ns;
            }
            latest.any_ns = transaction.completed_ns;
        }
    }
}
