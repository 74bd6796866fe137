//! Builds histories for tests, one event at a time.

use std::collections::BTreeMap;
use std::fs::{self, File};

use elle_rs::history::file::Writer;
use elle_rs::history::stream::Reader;
use elle_rs::history::{
    Action, Event, ExitEvent, FaultEvent, FaultStep, Key, Kind, Op, OutageEvent, OutcomeEvent,
    Phase, PhaseEvent, Step, Value,
};
use elle_rs::verify::verify;
use keyquake_judge::{
    Certified, Expectations, InvariantVerdict, Judgement, Promises, TerminatingFaults, Verdict,
    check, check_file,
};
use keyquake_record::{
    EventFacts, ExitFacts, FaultFacts, Observations, OutcomeFacts, RecordedRun, StepSubject,
    facts_line, facts_path,
};

/// A history under construction. Each event occurs one millisecond after the previous one.
#[derive(Default)]
pub struct History {
    pub events: Vec<Event>,
    /// The facts of the events, by index.
    pub facts: BTreeMap<u64, EventFacts>,
    next_index: u64,
    now_ns: u64,
    processes: u32,
}

/// An operation that has been invoked.
#[derive(Clone)]
pub struct OpenOperation {
    process: u32,
    action: Action,
}

impl OpenOperation {
    /// Returns the node that the operation was sent to.
    pub fn node(&self) -> u16 {
        self.process as u16 % 3
    }
}

pub const MILLISECOND: u64 = 1_000_000;
pub const LOST_STATUS: &str = "ended, and its exit status was lost";

impl History {
    pub fn new() -> Self {
        let mut history = History::default();
        history.phase(Phase::Main);
        history
    }

    fn tick(&mut self) -> (u64, u64) {
        self.now_ns += MILLISECOND;
        self.next_index += 1;
        (self.next_index - 1, self.now_ns)
    }

    /// Advances the clock.
    pub fn wait(&mut self, milliseconds: u64) -> &mut Self {
        self.now_ns += milliseconds * MILLISECOND;
        self
    }

    pub fn phase(&mut self, phase: Phase) -> &mut Self {
        let (index, time_ns) = self.tick();
        self.events.push(Event::Phase(PhaseEvent {
            index,
            time_ns,
            phase,
        }));
        self
    }

    /// Records an exit. `exit_status` may be followed by a colon and a line from the node's log.
    pub fn exit(&mut self, node: u16, exit_status: &str) -> &mut Self {
        let (index, time_ns) = self.tick();
        let parts = exit_status.split_once(": ");
        let facts = ExitFacts {
            description: parts.map_or(exit_status, |(status, _)| status).to_owned(),
            status_lost: exit_status == LOST_STATUS,
            is_external_signal: false,
            log_line: parts.map(|(_, line)| line.to_owned()),
        };
        self.facts.insert(index, EventFacts::Exit(facts));
        self.events.push(Event::Exit(ExitEvent {
            index,
            time_ns,
            node,
            ending: exit_status.to_owned(),
        }));
        self
    }

    /// Records the allowed outcomes and the observed outcome of a step.
    pub fn outcome(&mut self, invariant: &str, expected: &[&str], observed: &str) -> &mut Self {
        let (index, time_ns) = self.tick();
        self.events.push(Event::Outcome(OutcomeEvent {
            index,
            time_ns,
            fault: 3,
            invariant: invariant.to_owned(),
            subject: String::new(),
            node: None,
            expected: expected
                .iter()
                .map(|outcome| (*outcome).to_owned())
                .collect(),
            because: "the table says so".to_owned(),
            observed: observed.to_owned(),
            evidence: "it answered".to_owned(),
        }));
        self.about(
            StepSubject::call("bootstrap", "admin bootstrap", None),
            None,
        )
    }

    /// Sets the subject and the node of the outcome that was just recorded.
    pub fn about(&mut self, subject: StepSubject, node: Option<u16>) -> &mut Self {
        let Some(Event::Outcome(outcome)) = self.events.last_mut() else {
            panic!("the last event should be an outcome");
        };
        (outcome.subject, outcome.node) = (subject.key.clone(), node);
        self.facts.insert(
            outcome.index,
            EventFacts::Outcome(OutcomeFacts::of(subject, None)),
        );
        self
    }

    /// Records the start or the end of an expected outage.
    pub fn outage(&mut self, starts: bool) -> &mut Self {
        let (index, time_ns) = self.tick();
        self.events.push(Event::Outage(OutageEvent {
            index,
            time_ns,
            begins: starts,
            reason: "2 of 3 members have halted".to_owned(),
        }));
        self
    }

    pub fn fault(&mut self, fault: u32, step: FaultStep) -> &mut Self {
        self.fault_of("kill", fault, step)
    }

    pub fn fault_of(&mut self, name: &str, fault: u32, step: FaultStep) -> &mut Self {
        self.fault_with_cuts(name, fault, step, &[])
    }

    /// Records a stage of a fault that cuts these links. `name` is the fault's kind, optionally followed by options.
    pub fn fault_with_cuts(
        &mut self,
        name: &str,
        fault: u32,
        step: FaultStep,
        cuts: &[(u16, u16)],
    ) -> &mut Self {
        let (index, time_ns) = self.tick();
        let facts = FaultFacts {
            kind: name.split(' ').next().unwrap().to_owned(),
            cuts: cuts.to_vec(),
            ..FaultFacts::default()
        };
        self.facts.insert(index, EventFacts::Fault(facts));
        self.events.push(Event::Fault(FaultEvent {
            index,
            time_ns,
            fault,
            name: name.to_owned(),
            nodes: vec![0],
            step,
            evidence: "pid 7 was killed by signal 9".to_owned(),
        }));
        self
    }

    fn op(&mut self, process: u32, kind: Kind, action: Action, error: Option<&str>) -> &mut Self {
        let (index, time_ns) = self.tick();
        self.events.push(Event::Op(Op {
            index,
            time_ns,
            process,
            kind,
            action,
            node: Some(process as u16 % 3),
            error: error.map(str::to_owned),
        }));
        self
    }

    /// Invokes an operation in a new process.
    pub fn start_operation(&mut self, action: Action) -> OpenOperation {
        self.processes += 1;
        let process = self.processes;
        self.op(process, Kind::Invoke, action.clone(), None);
        OpenOperation { process, action }
    }

    pub fn end(&mut self, pending: &OpenOperation, kind: Kind) -> &mut Self {
        let error = (kind != Kind::Ok).then_some("unavailable: no leader");
        self.op(pending.process, kind, pending.action.clone(), error)
    }

    /// Invokes and completes an operation.
    pub fn run(&mut self, action: Action, kind: Kind) -> &mut Self {
        let pending = self.start_operation(action);
        self.end(&pending, kind)
    }

    /// Runs an operation on the given node. It fails if there is an error.
    pub fn on_node(&mut self, node: u32, action: Action, error: Option<&str>) -> &mut Self {
        self.processes = (self.processes + 1).next_multiple_of(3) + node;
        let (process, kind) = (self.processes, error.map_or(Kind::Ok, |_| Kind::Fail));
        self.op(process, Kind::Invoke, action.clone(), None)
            .op(process, kind, action, error)
    }

    pub fn ok(&mut self, action: Action) -> &mut Self {
        self.run(action, Kind::Ok)
    }

    /// Adds the end marker, and checks the history with thresholds that suit a few operations.
    pub fn check(&mut self) -> Judgement {
        self.phase(Phase::End);
        self.check_as_is()
    }

    pub fn check_as_is(&self) -> Judgement {
        self.check_with(&small_expectations())
    }

    pub fn check_with(&self, expectations: &Expectations) -> Judgement {
        self.check_observed(expectations, &Observations::default())
    }

    pub fn check_observed(
        &self,
        expectations: &Expectations,
        observed: &Observations,
    ) -> Judgement {
        check_both_ways(self, expectations, observed)
    }
}

/// Checks the events twice, once in memory and once from a file with a small memory limit, and asserts that the results
/// are equal. Also asserts that the verifier accepts the certificates.
fn check_both_ways(
    History { events, facts, .. }: &History,
    expectations: &Expectations,
    observed: &Observations,
) -> Judgement {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("history.kqh");
    let mut writer = Writer::new(File::create(&path).unwrap()).unwrap();
    events
        .iter()
        .for_each(|event| writer.append(event).unwrap());
    writer.finish().unwrap();
    let lines = facts
        .iter()
        .map(|(index, facts)| facts_line(*index, facts.clone()).unwrap());
    fs::write(facts_path(&path), String::from_iter(lines)).unwrap();
    let mut run = RecordedRun::read(&path).unwrap();
    run.observations = observed.clone();
    let checked = check(&run, &[], Default::default, expectations).unwrap();
    for held in [1, 2_000] {
        let in_parts = check_file(&run, expectations, held).unwrap();
        assert_eq!(in_parts, checked, "with {held} bytes in memory");
    }
    for Certified {
        invariant,
        certificate,
    } in &checked.certified
    {
        let verdict = on(&checked.judgement, invariant).verdict;
        let Ok(certificate) = certificate else {
            continue;
        };
        let verified = verify(certificate, Reader::open(&path, None).unwrap());
        assert_eq!(verified.unwrap().verdict, verdict.as_str(), "{invariant}");
    }
    checked.judgement
}

/// Returns thresholds for histories with only a few operations.
pub fn small_expectations() -> Expectations {
    Expectations {
        min_ok_per_workload: 2,
        min_contended_per_workload: 0,
        promises: small_promises(),
        ..Expectations::new(TerminatingFaults {
            always: vec!["kill", "restart"],
            sometimes: vec!["full-disk"],
        })
    }
}

pub fn small_promises() -> Promises {
    Promises {
        recovery_bound_ns: 100 * MILLISECOND,
        ..Promises::default()
    }
}

pub fn read(key: Key, value: Option<Value>) -> Action {
    Action::Read { key, value }
}

pub fn write(key: Key, value: Value) -> Action {
    Action::Write { key, value }
}

pub fn append(key: Key, value: Value) -> Action {
    Action::Txn {
        steps: vec![Step::Append { key, value }],
    }
}

pub fn list(key: Key, list: &[Value]) -> Action {
    Action::Txn {
        steps: vec![Step::Read {
            key,
            list: Some(list.to_vec()),
        }],
    }
}

/// Returns the verdict on an invariant. Panics if there is none.
pub fn on<'a>(result: &'a Judgement, id: &str) -> &'a InvariantVerdict {
    let invariant = result
        .invariant(id)
        .unwrap_or_else(|| panic!("{id} is not in {result}"));
    assert!(!invariant.reason.is_empty());
    assert_eq!(
        invariant.findings.is_empty(),
        invariant.verdict != Verdict::Violated,
        "{invariant}"
    );
    invariant
}

pub fn assert_valid(result: &Judgement, id: &str) {
    let invariant = on(result, id);
    assert_eq!(invariant.verdict, Verdict::Valid, "{invariant}");
}

/// Asserts that an invariant is violated, with these anomalies in this order.
pub fn assert_violated(result: &Judgement, id: &str, anomalies: &[&str]) {
    let invariant = on(result, id);
    let found: Vec<&str> = invariant
        .findings
        .iter()
        .map(|f| f.anomaly.as_str())
        .collect();
    assert_eq!(found, anomalies, "{invariant} {:#?}", invariant.findings);
    assert_eq!(result.verdict, Verdict::Violated);
}

/// Asserts that an invariant is inconclusive, with a reason that contains `expected_text`.
pub fn assert_inconclusive(result: &Judgement, id: &str, expected_text: &str) {
    let invariant = on(result, id);
    assert_eq!(invariant.verdict, Verdict::Inconclusive, "{invariant}");
    assert!(invariant.reason.contains(expected_text), "{invariant}");
    assert_ne!(result.verdict, Verdict::Valid);
}
