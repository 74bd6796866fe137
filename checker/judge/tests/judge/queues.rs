//! Tests the queue model against simulated queues. A correct queue must be valid despite arbitrary interleavings, lost
//! responses and clock skew. Each defect must cause its own anomaly.

use std::collections::BTreeSet;
use std::fs;

use keyquake_judge::{Expectations, InvariantVerdict, Verdict, WrongClock, check_objects};
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use serde_json::{Value, json};

use crate::objects::history;

const MS: u64 = 1_000_000;
const CLIENTS: u64 = 5;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Defect {
    None,
    DropsSends,
    TakesRefusedSends,
    ForgetsIds,
    HidesNothing,
    IgnoresAcknowledgements,
    IgnoresGroups,
    /// The queue is correct, but its clock is sometimes one second ahead.
    WrongClock,
}

struct StoredMessage {
    number: u64,
    /// The receipt handle, which changes with each delivery.
    receipt: u64,
    id: u64,
    visible_ms: u64,
}

#[derive(Clone, Copy)]
enum Request {
    Send(u64),
    Receive { visibility_ms: u64 },
    Acknowledge { number: u64, receipt: u64 },
}

/// The state of a client. An operation takes three steps, which interleave with the steps of other clients.
enum ClientState {
    Idle,
    Invoked(Request),
    Applied(Request, &'static str, Value),
}

struct Simulation {
    random: StdRng,
    defect: Defect,
    is_fifo: bool,
    now_ms: u64,
    /// Whether the simulation is still in the phase in which clients send messages and responses may be lost.
    is_busy: bool,
    queue: Vec<StoredMessage>,
    taken: BTreeSet<u64>,
    last_sent: u64,
    text: String,
}

impl Simulation {
    fn once_in(&mut self, times: u64) -> bool {
        self.random.next_u64().is_multiple_of(times)
    }

    fn shows(&mut self, defect: Defect) -> bool {
        self.defect == defect && self.once_in(4)
    }

    fn record(&mut self, process: u64, request: Request, kind: &str, response: Option<Value>) {
        let (f, argument) = match request {
            Request::Send(number) => {
                let group = self.is_fifo.then_some(number % 3);
                ("send", json!({"message": number, "group": group}))
            }
            Request::Receive { visibility_ms } => {
                ("receive", json!({"visibility-ms": visibility_ms}))
            }
            Request::Acknowledge { number, .. } => ("acknowledge", json!({"message": number})),
        };
        let line = json!({
            "time": self.now_ms * MS, "process": process, "node": "n1", "key": 1,
            "f": f, "type": kind, "value": response.unwrap_or(argument),
        });
        self.text += &format!("{line}\n");
    }

    /// Executes a request. Returns the deliveries, with their receipts.
    fn apply(&mut self, request: Request) -> Value {
        let clock_ms =
            self.now_ms + 1_000 * u64::from(self.is_busy && self.shows(Defect::WrongClock));
        match request {
            Request::Send(number) => {
                let is_new = self.taken.insert(number) || self.shows(Defect::ForgetsIds);
                if is_new && !self.shows(Defect::DropsSends) {
                    self.queue.push(StoredMessage {
                        number,
                        receipt: 0,
                        id: self.now_ms,
                        visible_ms: 0,
                    });
                }
            }
            Request::Acknowledge { receipt, .. } => {
                if !self.shows(Defect::IgnoresAcknowledgements) {
                    self.queue.retain(|message| message.receipt != receipt);
                }
            }
            Request::Receive { visibility_ms } => {
                let ignores_groups = !self.is_fifo || self.shows(Defect::IgnoresGroups);
                let hides = !self.shows(Defect::HidesNothing);
                let mut blocked = BTreeSet::new();
                let mut deliveries = Vec::new();
                for message in &mut self.queue {
                    let group = message.number % 3;
                    if message.visible_ms > clock_ms || deliveries.len() == 2 {
                        blocked.insert(group);
                    } else if ignores_groups || !blocked.contains(&group) {
                        message.visible_ms = clock_ms + visibility_ms * u64::from(hides);
                        message.receipt = self.random.next_u64() | 1;
                        let id = message.id.to_string();
                        deliveries.push(json!({"message": message.number, "id": id, "receipt": message.receipt}));
                    }
                }
                return json!(deliveries);
            }
        }
        Value::Null
    }

    fn next_request(&mut self) -> Request {
        match self.random.next_u64() % 12 {
            _ if !self.is_busy => Request::Receive {
                visibility_ms: 2_000,
            },
            0 if self.is_fifo && self.last_sent > 0 => Request::Send(self.last_sent),
            0..4 => {
                self.last_sent += 1;
                Request::Send(self.last_sent)
            }
            4 => Request::Receive { visibility_ms: 0 },
            5 => Request::Receive {
                visibility_ms: 1_000,
            },
            _ => Request::Receive {
                visibility_ms: 2_000,
            },
        }
    }

    /// Runs the full workload for 20 s, and then only drains the queue until `end_ms`.
    fn run(&mut self, end_ms: u64) {
        let client = |process| (process, ClientState::Idle, Vec::new());
        let mut clients = Vec::from_iter((0..CLIENTS).map(client));
        let is_idle = |(_, state, _): &(_, _, _)| matches!(state, ClientState::Idle);
        while self.now_ms < end_ms || !clients.iter().all(is_idle) {
            self.now_ms += 1 + self.random.next_u64() % 20;
            self.is_busy = self.now_ms < 20_000;
            let (process, state, held) = &mut clients[(self.random.next_u64() % CLIENTS) as usize];
            *state = match std::mem::replace(state, ClientState::Idle) {
                ClientState::Idle if self.now_ms >= end_ms => ClientState::Idle,
                ClientState::Idle => {
                    let request = held.pop().unwrap_or_else(|| self.next_request());
                    self.record(*process, request, "invoke", None);
                    ClientState::Invoked(request)
                }
                ClientState::Invoked(request) => {
                    let (kind, is_applied) = match self.random.next_u64() % 40 {
                        0 if self.is_busy => (
                            "fail",
                            self.defect == Defect::TakesRefusedSends
                                && matches!(request, Request::Send(_)),
                        ),
                        1 if self.is_busy => ("info", self.once_in(2)),
                        _ => ("ok", true),
                    };
                    let response = is_applied.then(|| self.apply(request));
                    ClientState::Applied(request, kind, response.unwrap_or_default())
                }
                ClientState::Applied(request, kind, response) => {
                    if let Request::Receive {
                        visibility_ms: 2_000,
                    } = request
                    {
                        let acknowledge = |one: &Value| Request::Acknowledge {
                            number: one["message"].as_u64().unwrap(),
                            receipt: one["receipt"].as_u64().unwrap(),
                        };
                        held.extend(
                            response
                                .as_array()
                                .into_iter()
                                .flatten()
                                .rev()
                                .map(acknowledge),
                        );
                    }
                    self.record(
                        *process,
                        request,
                        kind,
                        Some(response).filter(|response| kind == "ok" && response.is_array()),
                    );
                    if kind != "ok" {
                        held.clear();
                        *process += CLIENTS;
                    }
                    ClientState::Idle
                }
            };
        }
    }
}

fn check_queue(
    seed: u64,
    is_fifo: bool,
    defect: Defect,
    end_ms: u64,
    clocks: &[WrongClock],
) -> InvariantVerdict {
    let mut simulation = Simulation {
        random: StdRng::seed_from_u64(seed),
        defect,
        is_fifo,
        now_ms: 0,
        is_busy: true,
        queue: Vec::new(),
        taken: BTreeSet::new(),
        last_sent: 0,
        text: String::new(),
    };
    simulation.run(end_ms);
    let directory = tempfile::tempdir().unwrap();
    let history = history(
        "visibility-queue",
        &directory.path().join("2.jsonl"),
        "queue",
    );
    fs::write(&history.path, simulation.text).unwrap();
    let expectations = Expectations {
        wrong_clocks: clocks.to_vec(),
        ..Expectations::new(Default::default())
    };
    let verdicts = check_objects(&[history], &[], &expectations).invariants;
    verdicts.into_iter().find(|one| one.id == "OBJ").unwrap()
}

fn anomalies(verdict: &InvariantVerdict) -> Vec<&str> {
    verdict.findings.iter().map(|one| &*one.anomaly).collect()
}

#[test]
fn a_correct_queue_is_valid() {
    for seed in 0..40 {
        let verdict = check_queue(seed, seed % 2 == 0, Defect::None, 45_000, &[]);
        assert_eq!(verdict.verdict, Verdict::Valid, "seed {seed}: {verdict:?}");
    }
}

#[test]
fn each_defect_has_its_anomaly() {
    for (defect, is_fifo, expected) in [
        (Defect::DropsSends, false, &["lost-message"][..]),
        (Defect::TakesRefusedSends, false, &["unsent-message"]),
        (
            Defect::HidesNothing,
            false,
            &["delivered-after-delete", "delivered-while-hidden"],
        ),
        (
            Defect::IgnoresAcknowledgements,
            false,
            &["delivered-after-delete"],
        ),
        (Defect::ForgetsIds, true, &["duplicate-message"]),
        (Defect::IgnoresGroups, true, &["out-of-order"]),
    ] {
        let verdicts =
            Vec::from_iter((0..5).map(|seed| check_queue(seed, is_fifo, defect, 45_000, &[])));
        let found = BTreeSet::from_iter(verdicts.iter().flat_map(anomalies));
        assert_eq!(Vec::from_iter(found), expected, "{defect:?}");
    }
}

#[test]
fn a_message_is_lost_only_if_the_queue_was_seen_empty() {
    let verdict = check_queue(1, false, Defect::DropsSends, 20_500, &[]);
    assert_eq!(verdict.verdict, Verdict::Inconclusive, "{verdict:?}");
}

#[test]
fn visibility_timeouts_allow_for_clock_skew() {
    let ahead = WrongClock {
        from_ns: 0,
        until_ns: 20_000 * MS,
        ahead_ns: 1_000 * MS,
        behind_ns: 0,
    };
    let unexplained = check_queue(1, false, Defect::WrongClock, 45_000, &[]);
    assert_eq!(anomalies(&unexplained), ["delivered-while-hidden"]);
    let explained = check_queue(1, false, Defect::WrongClock, 45_000, &[ahead]);
    assert_eq!(explained.verdict, Verdict::Valid, "{explained:?}");
    let beyond = check_queue(1, false, Defect::HidesNothing, 45_000, &[ahead]);
    assert_eq!(beyond.verdict, Verdict::Violated);
}
