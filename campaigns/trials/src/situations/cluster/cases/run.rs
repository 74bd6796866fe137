//! Builds the raw evidence of a run. All times are in seconds.

use std::fs;

use elle_rs::history::{
    Action, Event, FaultEvent, FaultStep, Kind, Op, OutcomeEvent, Phase, PhaseEvent,
};
use keyquake_cluster::node_name;
use keyquake_nemesis::{FaultKind, KILL};
use keyquake_operator::KeyStep;
use keyquake_plan::Plan;
use keyquake_record::{
    Collection, EventFacts, EvidenceIndex, Facts, FaultFacts, LeaderChange, NodeCopy, NodeStart,
    OutcomeFacts, RecordedRun, SidecarCopy, Timeline, facts_line,
};
use tempfile::TempDir;

use super::super::evidence::{Evidence, InitialSetup, SECOND};

/// A cluster of three ready nodes that n1 leads. The workloads start at 1 s.
pub(super) struct Run {
    dir: TempDir,
    plan: Plan,
    events: Vec<Event>,
    facts: String,
    faults: u32,
    pub index: EvidenceIndex,
    pub setup: InitialSetup,
}

impl Run {
    pub fn of(system: &str) -> Run {
        let plan = format!(
            "format = 1\nseed = 1\ntime = \"60s\"\n[[workloads]]\nname = \"register\"\n\
             [cluster]\nsystem = \"{system}\"\nnodes = 3\nencryption = \"storage\"\n"
        );
        let mut run = Run {
            dir: tempfile::tempdir().unwrap(),
            plan: Plan::parse(&plan).unwrap(),
            events: vec![Event::Phase(PhaseEvent {
                index: 0,
                time_ns: SECOND,
                phase: Phase::Main,
            })],
            facts: String::new(),
            faults: 0,
            index: EvidenceIndex::default(),
            setup: InitialSetup::default(),
        };
        (0..3).for_each(|node| run.start(0, node));
        run.leader(0, 0);
        run
    }

    pub fn leader(&mut self, at: u64, node: u16) {
        self.index.leaders.push(LeaderChange {
            time_ns: at * SECOND,
            node: node_name(node),
        });
    }

    /// Gives every node a sidecar with keys and both envelopes.
    pub fn encrypt(&mut self, at: u64) {
        self.index.sidecars.extend((0..3).map(|node| SidecarCopy {
            node: node_name(node),
            time_ns: at * SECOND,
            active: (1, 2),
            storage_on: true,
            raft_cutover: 5,
            ..SidecarCopy::default()
        }));
    }

    pub fn start(&mut self, at: u64, node: u16) {
        self.index.starts.push(NodeStart {
            node,
            pid: self.index.starts.len() as u32,
            release: Some("5d".to_owned()),
            from_ns: at * SECOND,
            was_ready: true,
            ..NodeStart::default()
        });
    }

    /// Returns a node's latest process.
    pub fn process(&mut self, node: u16) -> &mut NodeStart {
        self.index
            .starts
            .iter_mut()
            .rfind(|start| start.node == node)
            .unwrap()
    }

    /// Makes a node's latest process exit with an error.
    pub fn fail(&mut self, at: u64, node: u16) {
        let process = self.process(node);
        (process.until_ns, process.has_failed) = (Some(at * SECOND + 1), true);
    }

    pub fn write(&mut self, at: u64) {
        for kind in [Kind::Invoke, Kind::Ok] {
            self.events.push(Event::Op(Op {
                index: self.events.len() as u64,
                time_ns: at * SECOND,
                process: 0,
                kind,
                action: Action::Write { key: 1, value: at },
                node: Some(2),
                error: None,
            }));
        }
    }

    /// Adds a fault or step that takes effect.
    pub fn fault(&mut self, period: [u64; 2], kind: &FaultKind, node: u16, facts: FaultFacts) {
        self.attempt(period, kind, node, facts, FaultStep::Effective);
    }

    pub fn attempt(
        &mut self,
        [from, until]: [u64; 2],
        kind: &FaultKind,
        node: u16,
        mut facts: FaultFacts,
        result: FaultStep,
    ) {
        facts.kind = kind.to_string();
        let plain = FaultFacts {
            kind: kind.to_string(),
            ..FaultFacts::default()
        };
        for (at, step, facts) in [
            (from, FaultStep::Armed, plain.clone()),
            (from, result, facts),
            (until, FaultStep::Healed, plain),
        ] {
            let index = self.add_facts(EventFacts::Fault(facts));
            self.events.push(Event::Fault(FaultEvent {
                index,
                time_ns: at * SECOND,
                fault: self.faults,
                name: kind.to_string(),
                nodes: vec![node],
                step,
                evidence: String::new(),
            }));
        }
        self.faults += 1;
    }

    pub fn crash(&mut self, period: [u64; 2], kind: &FaultKind, node: u16, facts: FaultFacts) {
        self.fault(period, kind, node, facts);
        self.process(node).until_ns = Some(period[0] * SECOND + 1);
        self.start(period[1], node);
    }

    pub fn key_step(&mut self, period: [u64; 2], step: KeyStep, facts: FaultFacts) {
        let entry = step.entry(0);
        self.fault(period, entry.kind, 0, facts);
        self.plan.faults.push(entry);
    }

    pub fn kill(&mut self, period: [u64; 2], node: u16) {
        self.crash(period, &KILL, node, FaultFacts::default());
    }

    /// Adds an outcome to the latest step.
    pub fn outcome(
        &mut self,
        at: u64,
        node: Option<u16>,
        facts: OutcomeFacts,
        [expected, observed]: [&str; 2],
    ) {
        let subject = facts.subject.key.clone();
        let index = self.add_facts(EventFacts::Outcome(facts));
        self.events.push(Event::Outcome(OutcomeEvent {
            index,
            time_ns: at * SECOND,
            fault: self.faults - 1,
            invariant: String::new(),
            subject,
            node,
            expected: vec![expected.to_owned()],
            because: String::new(),
            observed: observed.to_owned(),
            evidence: String::new(),
        }));
    }

    fn add_facts(&mut self, facts: EventFacts) -> u64 {
        let index = self.events.len() as u64;
        self.facts += &facts_line(index, facts).unwrap();
        index
    }

    /// Sets the only line of a node's output.
    pub fn log(&self, at: u64, node: u16, text: &str) {
        self.file(
            &format!("logs/{}.log", node_name(node)),
            &format!("    0.0000 --- started\n{at:>5}.0000 err {text}\n"),
        );
    }

    /// Adds a copy of a node's disk with one file.
    pub fn copy(&mut self, at: u64, node: u16, file: &str) {
        self.file(&format!("copy/data/{file}"), "");
        self.index.collections.push(Collection {
            nodes: vec![NodeCopy {
                node: node_name(node),
                folder: "copy".to_owned(),
                time_ns: at * SECOND,
                ..NodeCopy::default()
            }],
            ..Collection::default()
        });
    }

    fn file(&self, name: &str, text: &str) {
        let path = self.dir.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }

    pub fn read(self) -> Evidence {
        self.file("facts", &self.facts);
        let facts = Facts::read(&self.dir.path().join("facts")).unwrap();
        let run = RecordedRun {
            path: self.dir.path().join("history.kqh"),
            timeline: Timeline::of(&self.events, &facts),
            events: self.events,
            is_whole: true,
            evidence: Some(self.index),
            ..RecordedRun::default()
        };
        Evidence::read(&self.plan, &run, self.setup)
    }
}
