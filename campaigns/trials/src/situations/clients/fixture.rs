//! Writes run directories with chosen evidence, for tests. All times are milliseconds.

use std::fs::{self, File};
use std::ops::Range;

use elle_rs::history::file::Writer;
use elle_rs::history::{Action, Event, FaultEvent, Kind, Op, words};
use keyquake_plan::Plan;
use keyquake_record::{
    Downtime, EVIDENCE_FILE, EventFacts, EvidenceIndex, FaultFacts, FaultStep, LeaderChange,
    REVISION_LOG, RecordedRun, RevisionEntry, RevisionLine, WatchMessage, facts_line, facts_path,
};
use keyquake_results::Runs;
use keyquake_workloads::{HISTORIES, Protocol, WorkloadOptions, object_history};
use serde_json::{Value, json};

use super::ClientEvents;
use super::cutoffs::MS;

/// The outcome of an operation, and its error.
pub(super) type Outcome = (Kind, Option<&'static str>);

/// A run with one workload on three nodes. Node 0 is the first leader, and the recovery bound is 5 s.
#[derive(Clone)]
pub(super) struct Fixture {
    plan: Plan,
    events: Vec<(Event, Option<FaultFacts>)>,
    objects: Vec<Value>,
    revisions: String,
    evidence: EvidenceIndex,
}

impl Fixture {
    pub fn new(workload: &str, protocol: Protocol) -> Self {
        let text = "format = 1\nseed = 1\ntime = \"20s\"\n[cluster]\nsystem = \"etcd\"\nnodes = 3\n\
                    [[workloads]]\nname = \"register\"\n";
        let mut plan = Plan::parse(text).unwrap();
        plan.workloads[0] = WorkloadOptions {
            protocol,
            ..WorkloadOptions::of(workload.parse().unwrap())
        };
        let fixture = Self {
            plan,
            events: Vec::new(),
            objects: Vec::new(),
            revisions: String::new(),
            evidence: EvidenceIndex::default(),
        };
        fixture.leader(0, 0)
    }

    pub fn groups(mut self, groups: u16) -> Self {
        self.plan.cluster.groups = groups;
        self
    }

    pub fn leader(mut self, node: u16, since: u64) -> Self {
        self.evidence.leaders.push(LeaderChange {
            time_ns: since * MS,
            node: words::node(node).to_string(),
        });
        self
    }

    pub fn down(mut self, node: u16, time: Range<u64>) -> Self {
        let probes = self.evidence.probes.get_or_insert_default();
        probes.downtimes.push(Downtime {
            node,
            from_ns: time.start * MS,
            until_ns: time.end * MS,
        });
        self
    }

    /// Adds a fault or step that takes effect 20 ms after its start.
    pub fn fault(mut self, kind: &str, nodes: &[u16], time: Range<u64>) -> Self {
        let fault = self.events.len() as u32;
        for (step, at) in [
            (FaultStep::Armed, time.start),
            (FaultStep::Effective, time.start + 20),
            (FaultStep::Healed, time.end),
        ] {
            let event = FaultEvent {
                index: 0,
                time_ns: at * MS,
                fault,
                name: String::new(),
                nodes: nodes.to_vec(),
                step,
                evidence: String::new(),
            };
            let facts = FaultFacts {
                kind: kind.to_owned(),
                ..FaultFacts::default()
            };
            self.events.push((Event::Fault(event), Some(facts)));
        }
        self
    }

    pub fn partition(mut self, cuts: &[(u16, u16)], time: Range<u64>) -> Self {
        let first = self.events.len();
        self = self.fault("partition-one-way", &[0, 1, 2], time);
        for facts in self.events[first..].iter_mut().flat_map(|(_, facts)| facts) {
            facts.cuts = cuts.to_vec();
        }
        self
    }

    /// Replaces a stage of the fault that was added last.
    pub fn replace(mut self, old: FaultStep, new: FaultStep) -> Self {
        let step = self
            .events
            .iter_mut()
            .rev()
            .find_map(|(event, _)| match event {
                Event::Fault(fault) if fault.step == old => Some(&mut fault.step),
                _ => None,
            });
        *step.unwrap() = new;
        self
    }

    pub fn operation(
        mut self,
        action: Action,
        node: u16,
        time: Range<u64>,
        outcome: Outcome,
    ) -> Self {
        let process = self.events.len() as u32;
        for (at, (kind, error)) in [(time.start, (Kind::Invoke, None)), (time.end, outcome)] {
            let op = Op {
                index: 0,
                time_ns: at * MS,
                process,
                kind,
                action: action.clone(),
                node: Some(node),
                error: error.map(str::to_owned),
            };
            self.events.push((Event::Op(op), None));
        }
        self
    }

    pub fn object(
        mut self,
        function: &str,
        value: &Value,
        node: u16,
        time: Range<u64>,
        outcome: Outcome,
    ) -> Self {
        let (process, node) = (self.objects.len(), words::node(node).to_string());
        for (at, (kind, error)) in [(time.start, (Kind::Invoke, None)), (time.end, outcome)] {
            let kind = format!("{kind:?}").to_lowercase();
            self.objects.push(json!({
                "time": at * MS, "process": process, "type": kind, "f": function, "value": value, "node": node,
                "error": error,
            }));
        }
        self
    }

    pub fn write(self, node: u16, time: Range<u64>, outcome: Outcome) -> Self {
        match self.plan.workloads[0].protocol {
            Protocol::Sqs => self.object("send", &Value::Null, node, time, outcome),
            _ => self.operation(Action::Write { key: 1, value: 1 }, node, time, outcome),
        }
    }

    pub fn read(self, node: u16, time: Range<u64>, outcome: Outcome) -> Self {
        match self.plan.workloads[0].protocol {
            Protocol::Sqs => self.object("receive", &Value::Null, node, time, outcome),
            _ => self.operation(
                Action::Read {
                    key: 1,
                    value: None,
                },
                node,
                time,
                outcome,
            ),
        }
    }

    pub fn watch(mut self, id: u64, at: u64, message: WatchMessage) -> Self {
        let line = RevisionLine {
            time_ns: at * MS,
            node: 1,
            entry: RevisionEntry::Watch { id, message },
        };
        self.revisions += &(line.to_json().unwrap() + "\n");
        self
    }

    /// Writes the run directory, and reads its events back.
    pub fn events(mut self) -> ClientEvents {
        let root = tempfile::tempdir().unwrap();
        let dir = Runs::at(root.path())
            .create(1, jiff::Timestamp::UNIX_EPOCH, None)
            .unwrap();
        let mut history = Writer::new(File::create(dir.history()).unwrap()).unwrap();
        let mut facts_lines = String::new();
        self.events.sort_by_key(|(event, _)| event.time_ns());
        for (position, (mut event, facts)) in (0..).zip(self.events) {
            if let Event::Op(Op { index, .. }) | Event::Fault(FaultEvent { index, .. }) = &mut event
            {
                *index = position;
            }
            history.append(&event).unwrap();
            facts_lines
                .extend(facts.map(|facts| facts_line(position, EventFacts::Fault(facts)).unwrap()));
        }
        history.finish().unwrap();
        self.objects.sort_by_key(|entry| entry["time"].as_u64());
        let objects = self.objects.iter().map(|entry| entry.to_string() + "\n");
        for (path, text) in [
            (facts_path(&dir.history()), facts_lines),
            (
                dir.path().join(HISTORIES).join(object_history(0)),
                objects.collect(),
            ),
            (dir.path().join(REVISION_LOG), self.revisions),
            (
                dir.path().join(EVIDENCE_FILE),
                json!(self.evidence).to_string(),
            ),
        ] {
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        }
        let run = RecordedRun::read_timeline(&dir.history()).unwrap();
        ClientEvents::read(&dir, &self.plan, &run)
    }
}
