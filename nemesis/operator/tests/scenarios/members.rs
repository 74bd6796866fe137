//! Tests membership changes on a store defined by a store file.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};

use async_trait::async_trait;
use keyquake_cluster::{NetworkMode, NodeSpec, enter_own_network};
use keyquake_nemesis::{FaultStep, Target};
use keyquake_operator::{
    InFlight, MEMBER, Maintained, Maintenance, MemberChange, MemberRequests, Rollout, planned,
};

use crate::actors::{
    BLIND, BROKEN, HELD, INEFFECTIVE, RELEASE, Records, log_since_start, perform_supervised, pid,
    serving,
};
use crate::operator::Unseen;
use crate::stage::{Fixture, block_on};

/// A three-member mock store that adds nodes without contacting them. A joining node starts on the release
/// `joining_node`.
struct Members {
    now: Mutex<BTreeSet<u16>>,
    joining_node: &'static str,
}

#[async_trait]
impl Maintenance for Members {
    fn has_keys(&self) -> bool {
        false
    }

    fn with_next_key(&self, _: &NodeSpec) -> Result<NodeSpec, String> {
        Err("there are no keys".to_owned())
    }

    fn with_release(&self, _: &NodeSpec, _: &str) -> Result<NodeSpec, String> {
        Err("there is only one release".to_owned())
    }

    fn tasks(&self) -> Vec<&str> {
        Vec::new()
    }

    async fn perform(&self, _: &str, _: &NodeSpec, _: &InFlight) -> Result<String, String> {
        Err("there are no tasks".to_owned())
    }

    fn membership(&self) -> Option<&dyn MemberRequests> {
        Some(self)
    }
}

#[async_trait]
impl MemberRequests for Members {
    fn has(&self, change: MemberChange) -> bool {
        matches!(change, MemberChange::AddVoter | MemberChange::Remove)
    }

    async fn request(
        &self,
        change: MemberChange,
        node: &NodeSpec,
        leader: &NodeSpec,
    ) -> Result<(), String> {
        assert_eq!(leader.id, "n2");
        let mut now = self.now.lock().unwrap();
        let changes = match change {
            MemberChange::Remove => now.remove(&node.index),
            _ => now.insert(node.index),
        };
        assert!(changes, "the change was requested twice");
        Ok(())
    }

    async fn is_member(&self, node: &NodeSpec, _: &NodeSpec) -> Result<bool, String> {
        Ok(self.now.lock().unwrap().contains(&node.index))
    }

    fn joining(&self, node: &NodeSpec, members: &[u16]) -> Result<NodeSpec, String> {
        assert_eq!(members, [0, 1, 2]);
        let mut node = node.clone();
        let release = (RELEASE.into(), self.joining_node.into());
        node.launch.env.push(release);
        Ok(node)
    }

    fn wipe(&self, _: &NodeSpec) -> Result<(), String> {
        Ok(())
    }
}

/// Applies a membership change to n3, on a store whose joining nodes start on this release.
async fn changed(
    fixture: &Fixture,
    joining_node: &'static str,
    change: MemberChange,
) -> (Arc<Records>, Vec<String>) {
    let members = Members {
        now: Mutex::new([0, 1, 2].into()),
        joining_node,
    };
    let supervisor = Maintained {
        releases: &Unseen,
        first_start: None,
        maintenance: &members,
        rollout: &Rollout::unmodelled(3, 0),
    };
    let details = toml::Table::from_iter([("change".to_owned(), change.as_str().into())]);
    let step = planned(0, &MEMBER, Target::Nodes(vec![2]), &details);
    let (records, _) = perform_supervised(fixture, &supervisor, &*BLIND, &[step], async {}).await;
    let outcomes = records.outcomes.lock().unwrap();
    let summaries = outcomes.iter().map(|outcome| {
        let (id, subject) = (&outcome.invariant, &outcome.facts.subject.key);
        format!("{id}: {subject}: {}", outcome.observed)
    });
    let summaries = summaries.collect();
    drop(outcomes);
    (records, summaries)
}

pub fn replaced() {
    let kind = enter_own_network(NetworkMode::Loopback).unwrap();
    block_on(async {
        let fixture = serving(&kind, 3).await;
        let before = pid(&fixture, 2);
        let (records, outcomes) = changed(&fixture, "joining-node", MemberChange::Replace).await;
        assert_eq!(records.states(), HELD);
        let served = "ROL-MEMBER: replace n3: serves";
        assert_eq!(outcomes, ["ROL-MEMBER: remove n3: accepted", served]);
        assert_ne!(pid(&fixture, 2), before);
        assert!(log_since_start(&fixture, 2).contains("serving as joining-node"));
        fixture.end().await;
    });
}

pub fn not_serving() {
    let kind = enter_own_network(NetworkMode::Loopback).unwrap();
    block_on(async {
        let fixture = serving(&kind, 3).await;
        let (records, outcomes) = changed(&fixture, BROKEN, MemberChange::Replace).await;
        let halted = "ROL-MEMBER: replace n3: halts";
        assert_eq!(outcomes, ["ROL-MEMBER: remove n3: accepted", halted]);
        let evidence = records.evidence(FaultStep::Effective);
        assert!(evidence.contains("it exited with code 1"), "{evidence}");
        fixture.end().await;
    });
}

pub fn refused() {
    let kind = enter_own_network(NetworkMode::Loopback).unwrap();
    block_on(async {
        let fixture = serving(&kind, 3).await;
        for (change, expected) in [
            (
                MemberChange::AddVoter,
                "cannot add n3: it is already a member",
            ),
            (
                MemberChange::Promote,
                "the store file does not define `promote`; add its requests to [members]",
            ),
        ] {
            let (records, _) = changed(&fixture, "joining-node", change).await;
            assert_eq!(records.states(), INEFFECTIVE);
            assert_eq!(records.evidence(FaultStep::Ineffective), expected);
        }
        fixture.end().await;
    });
}
