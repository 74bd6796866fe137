//! Tests the `rotate-key` step of a store that rotates its key with a request.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use async_trait::async_trait;
use keyquake_cluster::{NetworkMode, NodeSpec, enter_own_network};
use keyquake_nemesis::{FaultStep, KILL, PlannedFault, Target, Trigger};
use keyquake_operator::{InFlight, Maintained, Maintenance, ROTATE_KEY, Rollout};

use crate::actors::{BLIND, Records, fault, perform_supervised, serving};
use crate::in_flight::{evidence, when};
use crate::operator::Unseen;
use crate::stage::block_on;

struct Keyring {
    version: AtomicU32,
    /// What a rotation adds to the version.
    increment: u32,
    responds: bool,
}

#[async_trait]
impl Maintenance for Keyring {
    fn has_keys(&self) -> bool {
        true
    }

    fn rotates_online(&self) -> bool {
        true
    }

    async fn rotate(&self, _: &NodeSpec, flight: &InFlight) -> Result<String, String> {
        let request = async {
            self.version.fetch_add(self.increment, Ordering::Relaxed);
            if !self.responds {
                std::future::pending::<()>().await;
            }
            Ok(String::new())
        };
        flight.track(request, async {}).await
    }

    async fn active_key(&self, _: &NodeSpec) -> Result<u32, String> {
        Ok(self.version.load(Ordering::Relaxed))
    }

    fn with_next_key(&self, _: &NodeSpec) -> Result<NodeSpec, String> {
        unreachable!("an online rotation restarts no node")
    }

    fn with_release(&self, _: &NodeSpec, _: &str) -> Result<NodeSpec, String> {
        unreachable!("no test changes the release")
    }

    fn tasks(&self) -> Vec<&str> {
        Vec::new()
    }

    async fn perform(&self, _: &str, _: &NodeSpec, _: &InFlight) -> Result<String, String> {
        unreachable!("there are no tasks")
    }
}

/// Rotates the key through n3. With a trigger, n3 is killed and never responds.
fn rotate(increment: u32, kill: Option<Trigger>) -> Arc<Records> {
    let network = enter_own_network(NetworkMode::Loopback).unwrap();
    block_on(async {
        let fixture = serving(&network, 3).await;
        let supervisor = Maintained {
            releases: &Unseen,
            first_start: None,
            maintenance: &Keyring {
                version: AtomicU32::new(1),
                increment,
                responds: kill.is_none(),
            },
            rollout: &Rollout::unmodelled(3, 0),
        };
        let mut schedule = vec![fault(&ROTATE_KEY, Target::Nodes(vec![2]), 0)];
        schedule.extend(kill.map(|trigger| PlannedFault {
            when: when(trigger),
            ..fault(&KILL, Target::Nodes(vec![2]), 500)
        }));
        let (records, _) =
            perform_supervised(&fixture, &supervisor, &*BLIND, &schedule, async {}).await;
        fixture.end().await;
        records
    })
}

/// Returns the nodes that crashed inside the rotation.
fn crashed(records: &Records) -> Vec<u16> {
    let all = records.all.lock().unwrap();
    let changes = all.iter().flat_map(|record| &record.facts.key_change);
    changes
        .flat_map(|change| &change.crashes)
        .map(|crash| crash.node)
        .collect()
}

pub fn acknowledged_without_effect() {
    let seen = evidence(&rotate(0, None), 0, FaultStep::Ineffective);
    assert!(
        seen.ends_with("the key version was 1 and is now 1"),
        "{seen}"
    );
}

pub fn interrupted_before_the_change() {
    let records = rotate(0, Some(Trigger::During(ROTATE_KEY.name.to_owned())));
    assert!(crashed(&records).is_empty());
    let seen = evidence(&records, 0, FaultStep::Effective);
    assert!(
        seen.contains("interrupted by fault 2") && seen.contains("did not take effect"),
        "{seen}"
    );
}

pub fn interrupted_after_the_change() {
    let records = rotate(1, Some(Trigger::Applying(ROTATE_KEY.name)));
    assert_eq!(crashed(&records), [2]);
    let seen = evidence(&records, 0, FaultStep::Effective);
    assert!(
        seen.contains("interrupted by fault 2") && seen.ends_with("rose from 1 to 2"),
        "{seen}"
    );
    let seen = evidence(&records, 1, FaultStep::Effective);
    assert!(seen.contains("visible, before the response"), "{seen}");
}
