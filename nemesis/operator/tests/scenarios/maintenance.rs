//! Tests the key rotation and task steps of a store defined by a store file.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use keyquake_cluster::{NetworkKind, NetworkMode, NodeSpec, enter_own_network};
use keyquake_nemesis::{FaultStep, KILL, PlannedFault, Target, Trigger};
use keyquake_operator::{Call, InFlight, Maintained, Maintenance, ROLL, ROTATE_KEY, Rollout, TASK};

use crate::actors::{
    BLIND, BROKEN, HELD, INEFFECTIVE, RELEASE, Records, fault, log_since_start, perform_supervised,
    pid, serving,
};
use crate::in_flight::{evidence, when};
use crate::operator::{Unseen, admin, perform};
use crate::stage::{Fixture, block_on};

/// A mock store that simulates a key rotation by restarting a node on another release. Its `compact` task is the only
/// one that succeeds, and its `hang` task never responds.
struct NextKey(&'static str);

#[async_trait]
impl Maintenance for NextKey {
    fn has_keys(&self) -> bool {
        true
    }

    fn with_next_key(&self, node: &NodeSpec) -> Result<NodeSpec, String> {
        let mut node = node.clone();
        node.launch.env.push((RELEASE.into(), self.0.into()));
        Ok(node)
    }

    fn with_release(&self, node: &NodeSpec, _: &str) -> Result<NodeSpec, String> {
        self.with_next_key(node)
    }

    fn tasks(&self) -> Vec<&str> {
        vec!["compact", "hang", "shrink"]
    }

    async fn perform(
        &self,
        task: &str,
        node: &NodeSpec,
        flight: &InFlight,
    ) -> Result<String, String> {
        match task {
            "compact" => {
                let response = async { Ok(format!("{} is smaller", node.id)) };
                flight.track(response, async {}).await
            }
            "hang" => flight.track(std::future::pending(), async {}).await,
            _ => Err("it is as small as can be".to_owned()),
        }
    }
}

fn loopback() -> NetworkKind {
    enter_own_network(NetworkMode::Loopback).unwrap()
}

async fn maintained(fixture: &Fixture, key: &'static str, step: PlannedFault) -> Arc<Records> {
    let maintenance = &NextKey(key);
    let rollout = &Rollout::unmodelled(3, 0);
    let supervisor = Maintained {
        releases: &Unseen,
        first_start: None,
        maintenance,
        rollout,
    };
    let (records, _) = perform_supervised(fixture, &supervisor, &*BLIND, &[step], async {}).await;
    records
}

fn outcomes(records: &Records) -> Vec<String> {
    let outcomes = records.outcomes.lock().unwrap();
    let summaries = outcomes.iter().map(|outcome| {
        assert_eq!(outcome.invariant.as_str(), "ROL-RESTART");
        format!("{}: {}", outcome.facts.subject.key, outcome.observed)
    });
    summaries.collect()
}

pub fn key_rotated() {
    let kind = loopback();
    block_on(async {
        let fixture = serving(&kind, 3).await;
        let before = [0, 1, 2].map(|node| pid(&fixture, node));
        let step = fault(&ROTATE_KEY, Target::All, 0);
        let records = maintained(&fixture, "second-key", step).await;
        assert_eq!(records.states(), HELD);
        for node in 0..3 {
            assert_ne!(pid(&fixture, node), before[usize::from(node)]);
            assert!(log_since_start(&fixture, node).contains("serving as second-key"));
        }
        let serves = ["n1", "n2", "n3"].map(|n| format!("start of {n} with the next key: serves"));
        assert_eq!(outcomes(&records), serves);
        fixture.end().await;
    });
}

pub fn key_not_taken() {
    let kind = loopback();
    block_on(async {
        let fixture = serving(&kind, 3).await;
        let before = [1, 2].map(|node| pid(&fixture, node));
        let step = fault(&ROTATE_KEY, Target::All, 0);
        let records = maintained(&fixture, BROKEN, step).await;
        // The step did restart n1, so it is recorded as having taken effect. That n1 then failed to start is recorded
        // separately, as an outcome.
        assert_eq!(records.states(), HELD);
        assert_eq!(
            outcomes(&records),
            ["start of n1 with the next key: refused"]
        );
        let evidence = records.evidence(FaultStep::Effective);
        assert!(evidence.contains("it exited with code 1"), "{evidence}");
        assert_eq!([1, 2].map(|node| pid(&fixture, node)), before);
        fixture.end().await;
    });
}

pub fn release_not_taken() {
    let kind = loopback();
    block_on(async {
        let fixture = serving(&kind, 3).await;
        let mut step = fault(&ROLL, Target::All, 0);
        step.details.insert("release".to_owned(), "new".into());
        // The node serves requests, but nothing proves that it runs the release.
        let records = maintained(&fixture, "new", step.clone()).await;
        assert_eq!(records.states(), INEFFECTIVE);
        let records = maintained(&fixture, BROKEN, step).await;
        assert_eq!(records.states(), HELD);
        assert_eq!(outcomes(&records), ["start of n1: refused"]);
        fixture.end().await;
    });
}

fn task(name: &str) -> PlannedFault {
    let mut step = fault(&TASK, Target::Nodes(vec![2, 0]), 0);
    step.details.insert("name".to_owned(), name.into());
    step
}

pub fn task_done() {
    let kind = loopback();
    block_on(async {
        let fixture = serving(&kind, 3).await;
        let records = maintained(&fixture, "", task("compact")).await;
        assert_eq!(records.states(), HELD);
        let evidence = records.evidence(FaultStep::Effective);
        let expected =
            "n3 responded to `compact`: n3 is smaller; n1 responded to `compact`: n1 is smaller";
        assert!(evidence.starts_with(expected), "{evidence}");
        fixture.end().await;
    });
}

pub fn task_failed() {
    let kind = loopback();
    block_on(async {
        let fixture = serving(&kind, 3).await;
        let records = maintained(&fixture, "", task("shrink")).await;
        assert_eq!(records.states(), INEFFECTIVE);
        let evidence = records.evidence(FaultStep::Ineffective);
        let expected = "`shrink` failed on n3: it is as small as can be";
        assert_eq!(evidence, expected);
        fixture.end().await;
    });
}

pub fn task_interrupted() {
    let kind = loopback();
    block_on(async {
        let fixture = serving(&kind, 3).await;
        let supervisor = Maintained {
            releases: &Unseen,
            first_start: None,
            maintenance: &NextKey(""),
            rollout: &Rollout::unmodelled(3, 0),
        };
        let schedule = [
            PlannedFault {
                target: Target::Nodes(vec![2]),
                ..task("hang")
            },
            PlannedFault {
                when: when(Trigger::During("hang".to_owned())),
                ..fault(&KILL, Target::Nodes(vec![2]), 500)
            },
        ];
        let (records, report) =
            perform_supervised(&fixture, &supervisor, &*BLIND, &schedule, async {}).await;
        assert!(report.faults.iter().all(|outcome| outcome.effective));
        let seen = evidence(&records, 0, FaultStep::Effective);
        let expected = "`hang` on n3 was interrupted by fault 2 (kill): no response within 2s";
        assert!(seen.starts_with(expected), "{seen}");
        fixture.end().await;
    });
}

pub fn fault_follows_finished_task() {
    let kind = loopback();
    block_on(async {
        let fixture = serving(&kind, 3).await;
        let supervisor = Maintained {
            releases: &Unseen,
            first_start: None,
            maintenance: &NextKey(""),
            rollout: &Rollout::unmodelled(3, 0),
        };
        let schedule = [
            task("compact"),
            PlannedFault {
                at: Duration::from_millis(200),
                when: when(Trigger::Sent("compact".to_owned())),
                ..fault(&KILL, Target::Nodes(vec![2]), 300)
            },
        ];
        let (records, _) =
            perform_supervised(&fixture, &supervisor, &*BLIND, &schedule, async {}).await;
        let seen = evidence(&records, 1, FaultStep::Effective);
        assert!(seen.contains("compact was sent"), "{seen}");
        fixture.end().await;
    });
}

pub fn others_refused() {
    let kind = loopback();
    block_on(async {
        let fixture = serving(&kind, 3).await;
        let records = maintained(&fixture, "", admin(Call::RotateStorage)).await;
        assert_eq!(records.states(), INEFFECTIVE);
        let evidence = records.evidence(FaultStep::Ineffective);
        assert!(
            evidence.starts_with("this store does not support `admin`"),
            "{evidence}"
        );
        let step = fault(&ROTATE_KEY, Target::All, 0);
        let (records, _) = perform(&fixture, step, async {}).await;
        assert_eq!(records.states(), INEFFECTIVE);
        let evidence = records.evidence(FaultStep::Ineffective);
        assert!(
            evidence.starts_with("`rotate-key` is only supported by stores"),
            "{evidence}"
        );
        fixture.end().await;
    });
}
