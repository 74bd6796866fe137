//! Keeps the leaders of several Raft groups on their intended nodes.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use serde::{Deserialize, Serialize};

use crate::operator::{RaftGroups, leader_in};

/// How long a leader chosen by a `transfer` step is left in place.
const MOVED_FOR: Duration = Duration::from_secs(3);
/// The backoff after a failed transfer. A leader accepts no writes while it attempts a transfer.
const FAILED_FOR: Duration = Duration::from_secs(5);

/// Leader placement for the Raft groups.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Leaders {
    /// All leaders are on the node that leads group 1.
    #[default]
    Together,
    /// The leaders are on consecutive nodes: if n1 leads group 1, then n2 leads group 2, and so on.
    Apart,
}

impl fmt::Display for Leaders {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Leaders::Together => "together",
            Leaders::Apart => "apart",
        })
    }
}

/// The leader placement observed by one round of [`LeaderKeeper::place_leaders`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Placement {
    /// Whether every group had its intended leader.
    pub is_right: bool,
    /// Whether two groups had different leaders.
    pub is_apart: bool,
}

/// Moves the leaders of groups 2 and up to their intended nodes, as an operator's controller would. Group 1 elects
/// its leader freely.
#[derive(Default)]
pub struct LeaderKeeper {
    /// For each group, the time until which its leader is not moved.
    left_alone: Mutex<BTreeMap<u16, Instant>>,
}

impl LeaderKeeper {
    /// Records that a step is moving the leader of a group.
    pub fn note_moved(&self, group: u16) {
        self.left_alone().insert(group, Instant::now() + MOVED_FOR);
    }

    /// Queries the leaders of `groups` groups, and requests a transfer from each leader that is on the wrong node.
    pub async fn place_leaders(
        &self,
        store: &dyn RaftGroups,
        groups: u16,
        wanted: Leaders,
    ) -> Placement {
        let views = join_all((1..=groups).map(|group| store.views(group))).await;
        let leaders = Vec::from_iter(views.iter().map(|views| leader_in(views)));
        let mut nodes = leaders.iter().flatten().map(|(node, _)| *node);
        let first = nodes.next();
        let mut placement = Placement {
            is_right: leaders.iter().all(Option::is_some),
            is_apart: nodes.any(|node| Some(node) != first),
        };
        let Some((first, _)) = leaders[0] else {
            return placement;
        };
        for ((group, views), leader) in (1..).zip(&views).zip(leaders).skip(1) {
            let to = match wanted {
                Leaders::Together => first,
                Leaders::Apart => (first + group - 1) % views.len() as u16,
            };
            let Some((from, term)) = leader.filter(|(from, _)| *from != to) else {
                continue;
            };
            placement.is_right = false;
            // If the intended leader is in a different term, it is not following the current leader yet.
            let follows = views[usize::from(to)].is_some_and(|view| view.term == term);
            let is_free = self.left_alone().get(&group) < Some(&Instant::now());
            if follows && is_free && !store.request_transfer(group, from, to).await {
                self.left_alone().insert(group, Instant::now() + FAILED_FOR);
            }
        }
        placement
    }

    fn left_alone(&self) -> MutexGuard<'_, BTreeMap<u16, Instant>> {
        let groups = self.left_alone.lock();
        groups.unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use async_trait::async_trait;

    use super::*;
    use crate::operator::{Answer, GroupView};

    /// A store of three nodes, in which the first node leads group 1 and the second leads group 2.
    struct Store {
        /// The first node's term in group 2.
        term: u64,
        hands_over: bool,
        requested: Mutex<Vec<(u16, u16, u16)>>,
    }

    #[async_trait]
    impl RaftGroups for Store {
        async fn views(&self, group: u16) -> Vec<Option<GroupView>> {
            let view = |node: u16| GroupView {
                leads: node + 1 == group,
                term: if node == 0 { self.term } else { 2 },
                applied: 0,
            };
            (0..3).map(view).map(Some).collect()
        }

        async fn leader_within(&self, _: u16, _: Duration) -> Option<u16> {
            unreachable!()
        }

        async fn transfer(&self, _: u16, _: u16) -> Answer {
            unreachable!()
        }

        async fn request_transfer(&self, group: u16, from: u16, to: u16) -> bool {
            self.requested.lock().unwrap().push((group, from, to));
            self.hands_over
        }

        async fn split(&self, _: &str) -> Result<String, String> {
            unreachable!()
        }
    }

    /// Calls `place_leaders` twice, and returns the leadership transfers that it requested.
    async fn requested(
        keeper: LeaderKeeper,
        wanted: Leaders,
        term: u64,
        hands_over: bool,
    ) -> Vec<(u16, u16, u16)> {
        let requested = Mutex::default();
        let store = Store {
            term,
            hands_over,
            requested,
        };
        for _ in 0..2 {
            let seen = keeper.place_leaders(&store, 2, wanted).await;
            assert_eq!(
                (seen.is_apart, seen.is_right),
                (true, wanted == Leaders::Apart)
            );
        }
        store.requested.into_inner().unwrap()
    }

    #[tokio::test]
    async fn transfers_leadership_only_when_it_can_succeed() {
        let (new, together) = (LeaderKeeper::default, Leaders::Together);
        assert_eq!(requested(new(), together, 2, true).await, [(2, 1, 0); 2]);
        assert_eq!(requested(new(), together, 2, false).await, [(2, 1, 0)]);
        assert_eq!(requested(new(), together, 1, true).await, []);
        assert_eq!(requested(new(), Leaders::Apart, 2, true).await, []);
        let moved = new();
        moved.note_moved(2);
        assert_eq!(requested(moved, together, 2, true).await, []);
    }
}
