//! A mock operator with configurable results, and helpers that run schedules with it.

use std::path::Path;
use std::sync::{Arc, LazyLock, Mutex};
use std::time::Duration;

use async_trait::async_trait;
use keyquake_cluster::{Ending, NodeSpec};
use keyquake_nemesis::{PlannedFault, ScheduleReport, Target, Watcher};
use keyquake_operator::{
    ADMIN, Answer, Call, CallRequest, DiskState, ExitReason, Expect, InFlight, KeyPaths, KeyState,
    MemberChange, Operator, Outcome, Progress, ROLL, Release, Releases, Roll, Rollout, Setup,
    Supervision, Tamper, planned,
};

use crate::actors::{BLIND, RELEASE, Records, log_since_start, perform_supervised};
use crate::stage::Fixture;

/// An operator that can restart the test nodes on another release, and whose calls return the results that a test sets.
pub struct MockOperator<'a> {
    pub fixture: Option<&'a Fixture>,
    pub call: Result<u64, &'static str>,
    pub applied: Result<&'static str, &'static str>,
    /// How long its calls are in flight.
    pub takes: Duration,
    /// Whether the responses to its calls are lost.
    pub loses: bool,
    /// Maps the number of times that a node has been started to the log index at which the node reports a halt.
    pub halts_at: Option<fn(u64) -> u64>,
    /// The change that a start makes to the disk, if any; `Err` if the disk can't be read.
    pub disk: Result<Option<&'static str>, &'static str>,
    /// Collects the requested file modifications.
    pub tampers: Option<&'a Mutex<Vec<Tamper>>>,
}

/// The state of a disk, captured before a start.
struct Disk(Option<&'static str>);

impl DiskState for Disk {
    fn changed(&self) -> Result<Option<String>, String> {
        Ok(self.0.map(str::to_owned))
    }

    fn describe(&self) -> String {
        "a disk".to_owned()
    }
}

/// An operator whose calls all fail.
pub const IDLE: MockOperator<'static> = MockOperator {
    fixture: None,
    call: Err("no call was made"),
    applied: Err("nothing was called"),
    takes: Duration::ZERO,
    loses: false,
    halts_at: None,
    disk: Err("nothing is remembered here"),
    tampers: None,
};

/// A rollout without a model, so expected outcomes come only from the plan. It still tracks the exits of nodes.
static NO_MODEL: LazyLock<Rollout> = LazyLock::new(Rollout::default);

const NO_MEMBERS: Answer = Answer {
    outcome: Outcome::Failed,
    index: None,
    first_index: None,
    key_id: None,
    evidence: String::new(),
};

#[async_trait]
impl Operator for MockOperator<'_> {
    async fn call(&self, request: &CallRequest, _: Option<u16>, flight: &InFlight) -> Answer {
        let response = |outcome, index, evidence: &str| Answer {
            outcome,
            index,
            first_index: None,
            key_id: None,
            evidence: evidence.to_owned(),
        };
        let index = match self.call {
            Ok(index) => index,
            Err(why) => return response(Outcome::Refused(None), None, why),
        };
        flight.sent();
        tokio::time::sleep(self.takes).await;
        flight.mark_completed();
        if self.loses {
            return response(Outcome::Indeterminate, None, "no response");
        }
        let message = format!("{} at index {index}", request.call);
        response(Outcome::Accepted, Some(index), &message)
    }

    async fn applied(&self, index: u64, _: &[u16]) -> Result<String, String> {
        Ok(format!("{} at index {index}", self.applied?))
    }

    async fn progress(&self, _: u16) -> Result<Progress, String> {
        Err("no response".to_owned())
    }

    async fn query(&self, _: u16, _: &str) -> Result<String, String> {
        Err("no response".to_owned())
    }

    async fn keys(&self, _: u16) -> Option<KeyState> {
        None
    }

    fn setup(&self, node: &NodeSpec) -> Result<Setup, String> {
        Ok(Setup::bare(node.release.parse().unwrap_or(Release::R6F)))
    }

    fn joining(&self, _: &NodeSpec, _: MemberChange) -> Result<NodeSpec, String> {
        Err("no node can join".to_owned())
    }

    fn joins_as_learner(&self, _: &NodeSpec, _: MemberChange) -> bool {
        false
    }

    fn joined(&self, node: &NodeSpec) -> NodeSpec {
        node.clone()
    }

    async fn member(&self, _: MemberChange, _: &NodeSpec) -> Answer {
        NO_MEMBERS
    }

    fn collides(&self, _: &NodeSpec) -> bool {
        false
    }

    async fn transfer(&self, _: u16) -> Answer {
        NO_MEMBERS
    }

    fn save(&self, _: &NodeSpec) -> Result<String, String> {
        Err("nothing is kept here".to_owned())
    }

    fn tamper(&self, _: &NodeSpec, what: &[Tamper], _: Option<u16>) -> Result<Vec<String>, String> {
        let tampers = self.tampers.ok_or("nothing is changed here")?;
        tampers.lock().unwrap().extend(what);
        Ok(what.iter().map(Tamper::to_string).collect())
    }

    fn disk_state(&self, _: &NodeSpec) -> Result<Box<dyn DiskState>, String> {
        let disk = self.disk.map_err(str::to_owned)?;
        Ok(Box::new(Disk(disk)))
    }

    fn exit_reason(&self, node: &NodeSpec, _: u64, _: Option<Ending>) -> Option<ExitReason> {
        let starts = self
            .fixture?
            .log(node.index)
            .matches("--- started ")
            .count();
        Some(ExitReason {
            name: Some("ErrKEKNotConfigured".to_owned()),
            halted: true,
            index: Some(self.halts_at?(starts as u64)),
            snapshot: false,
            crashed: false,
            line: "the node halts".to_owned(),
        })
    }

    fn resumed_at(&self, _: &NodeSpec, _: u64) -> Option<u64> {
        None
    }

    fn reason_in(&self, _: &[String], _: Option<Ending>) -> Option<ExitReason> {
        None
    }

    fn make_keys(&self) -> Result<KeyPaths, String> {
        Err("there are no keys here".to_owned())
    }

    fn read_keys(&self, _: &Path) -> Option<(KeyState, u16)> {
        None
    }

    async fn raw_responses(&self, _: u16) -> Vec<(&'static str, Vec<u8>)> {
        Vec::new()
    }

    fn rolled(&self, node: &NodeSpec, roll: &Roll) -> Result<NodeSpec, String> {
        let mut node = node.clone();
        let release = roll.release.clone().ok_or("there are only releases here")?;
        node.release.clone_from(&release);
        node.launch.env.retain(|(name, _)| name != RELEASE);
        node.launch.env.push((RELEASE.to_owned(), release));
        Ok(node)
    }

    fn provide_files(&self, _: &NodeSpec, _: &Roll) -> Result<(), String> {
        Ok(())
    }

    fn names_release(&self) -> bool {
        true
    }

    async fn check_rolled(&self, node: &NodeSpec, roll: &Roll) -> Result<String, String> {
        let fixture = self.fixture.ok_or("there are no nodes")?;
        let wanted = format!("serving as {}", roll.release.as_deref().unwrap_or(""));
        if log_since_start(fixture, node.index).contains(&wanted) {
            Ok(wanted)
        } else {
            Err("it reports a different release".to_owned())
        }
    }
}

/// A [`Releases`] implementation that never identifies a release.
pub struct Unseen;

#[async_trait]
impl Releases for Unseen {
    async fn check(&self, _: &NodeSpec) -> Result<String, String> {
        Err("it can't be seen".to_owned())
    }
}

/// Returns a call to the leader that is sent immediately.
pub fn admin(call: Call) -> PlannedFault {
    planned(0, &ADMIN, Target::Leader, &CallRequest::once(call))
}

/// Returns a `roll` step that restarts these nodes one at a time.
pub fn roll(nodes: &[u16], change: &Roll) -> PlannedFault {
    planned(0, &ROLL, Target::Nodes(nodes.to_vec()), change)
}

/// Returns a `roll` step that restarts these nodes on a release.
pub fn roll_to(nodes: &[u16], release: &str) -> PlannedFault {
    let change = Roll {
        release: Some(release.to_owned()),
        ..Roll::default()
    };
    roll(nodes, &change)
}

/// Sets the allowed outcomes of a step.
pub fn expecting(mut planned: PlannedFault, outcomes: Vec<Outcome>) -> PlannedFault {
    let expect = Expect {
        outcomes,
        ..Expect::default()
    };
    let expect = toml::Value::try_from(expect).unwrap();
    planned.details.insert("expect".to_owned(), expect);
    planned
}

/// Runs one step on a cluster whose leader is n2, and runs `sabotage` once the step has taken effect.
pub async fn perform(
    fixture: &Fixture,
    planned: PlannedFault,
    sabotage: impl Future<Output = ()>,
) -> (Arc<Records>, ScheduleReport) {
    let mock = MockOperator {
        fixture: Some(fixture),
        ..IDLE
    };
    perform_with(fixture, &mock, &[planned], sabotage).await
}

/// Like [`perform`], but with a given operator and several steps and faults.
pub async fn perform_with(
    fixture: &Fixture,
    operator: &MockOperator<'_>,
    schedule: &[PlannedFault],
    sabotage: impl Future<Output = ()>,
) -> (Arc<Records>, ScheduleReport) {
    perform_watched(fixture, operator, &*BLIND, schedule, sabotage).await
}

/// Like [`perform_with`], but with a watcher. Only the outcomes that the plan specifies are checked.
pub async fn perform_watched(
    fixture: &Fixture,
    operator: &MockOperator<'_>,
    watcher: &dyn Watcher,
    schedule: &[PlannedFault],
    sabotage: impl Future<Output = ()>,
) -> (Arc<Records>, ScheduleReport) {
    let supervisor = Supervision {
        keeper: &Default::default(),
        rotations: &Default::default(),
        operator,
        rollout: &NO_MODEL,
        releases: &Unseen,
    };
    perform_supervised(fixture, &supervisor, watcher, schedule, sabotage).await
}
