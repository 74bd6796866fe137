//! Compares `kafka` with its definition, on logs that return some wrong responses.

use std::collections::BTreeSet;

use elle_rs::workloads::{Model, Options};
use rand::RngExt;
use rand_chacha::ChaCha8Rng;

use super::claims::compare_generated;
use super::timed::{Completion, Timed, answer};

/// A message, as its log and its value.
type Message = (usize, i64);

/// The effect of an operation on the logs.
#[derive(Clone, Debug, Default)]
struct Act {
    sent: Vec<(Message, Option<i64>)>,
    /// The response to each poll.
    polled: Vec<Vec<(Message, i64)>>,
    is_txn: bool,
}

#[derive(Clone, Debug)]
struct Event {
    timed: Timed,
    act: Act,
}

impl Event {
    fn process(&self) -> usize {
        self.timed.process.unwrap()
    }

    fn polls(&self) -> bool {
        self.timed.function == "poll" || (self.act.is_txn && !self.act.polled.is_empty())
    }
}

/// Generates the operations of three sequential processes. Each operation takes effect when it completes.
fn draw(rng: &mut ChaCha8Rng) -> Vec<Event> {
    let mut logs: [Vec<Option<i64>>; 2] = Default::default();
    let mut positions = [[0usize; 2]; 3];
    // After an operation without a response, the client continues as a new process.
    let mut processes = [0, 1, 2];
    let mut open: [Option<Event>; 3] = Default::default();
    let mut events: Vec<Event> = Vec::new();
    let (mut value, mut timestamp) = (0, 0);
    let count = rng.random_range(2..=8);
    let errs = rng.random_range(0.0..0.15);
    let functions: &[&str] = match rng.random_range(0..3) {
        0 => &["send", "poll"],
        1 => &["send", "poll", "assign", "txn", "send", "poll"],
        _ => &["send", "poll", "subscribe", "txn", "send", "poll"],
    };
    while events.len() < count || open.iter().any(Option::is_some) {
        timestamp += 1;
        let client = rng.random_range(0..3);
        let Some(mut event) = open[client].take() else {
            if events.len() + open.iter().flatten().count() < count {
                let process = processes[client];
                open[client] = Some(begin(rng, functions, process, timestamp, &mut value));
            }
            continue;
        };
        event.timed.stop = timestamp;
        finish(rng, &mut event, &mut logs, &mut positions[client], errs);
        write(&mut event);
        if event.timed.is_open() {
            processes[client] += 10;
            positions[client] = [0, 0];
        }
        events.push(event);
    }
    if rng.random_bool(0.6) {
        let last = Timed {
            process: Some(3),
            function: "poll",
            input: "[[:poll]]".to_owned(),
            output: String::new(),
            answer: Completion::Ok,
            start: timestamp + 1,
            stop: timestamp + 2,
        };
        let act = Act {
            polled: vec![Vec::new()],
            ..Act::default()
        };
        let mut last = Event { timed: last, act };
        finish(rng, &mut last, &mut logs, &mut [0, 0], errs);
        write(&mut last);
        events.push(last);
    }
    events.sort_by_key(|event| event.timed.start);
    events
}

fn begin(
    rng: &mut ChaCha8Rng,
    functions: &[&'static str],
    process: usize,
    start: usize,
    value: &mut i64,
) -> Event {
    let function = functions[rng.random_range(0..functions.len())];
    let mut act = Act {
        is_txn: function == "txn",
        ..Act::default()
    };
    if function == "send" || function == "txn" {
        for _ in 0..rng.random_range(1..=2) {
            *value += i64::from(!rng.random_bool(0.03));
            act.sent.push(((rng.random_range(0..2), *value), None));
        }
    }
    if function == "poll" || function == "txn" {
        act.polled = vec![Vec::new(); rng.random_range(1..=2)];
    }
    let timed = Timed {
        process: Some(process),
        function,
        input: String::new(),
        output: String::new(),
        answer: answer(rng),
        start,
        stop: 0,
    };
    Event { timed, act }
}

fn finish(
    rng: &mut ChaCha8Rng,
    event: &mut Event,
    logs: &mut [Vec<Option<i64>>; 2],
    positions: &mut [usize; 2],
    errs: f64,
) {
    // Occasionally inject the anomaly of a transaction that polls its own messages.
    let sends_first = rng.random_bool(errs);
    if sends_first {
        send(rng, event, logs, errs);
    }
    poll(rng, event, logs, positions, errs);
    if !sends_first {
        send(rng, event, logs, errs);
    }
}

fn poll(
    rng: &mut ChaCha8Rng,
    event: &mut Event,
    logs: &[Vec<Option<i64>>; 2],
    positions: &mut [usize; 2],
    errs: f64,
) {
    if !event.timed.is_ok() {
        return;
    }
    for batch in &mut event.act.polled {
        for log in 0..2 {
            if rng.random_bool(errs) {
                positions[log] = rng.random_range(0..=logs[log].len());
            }
            let until = logs[log].len().min(positions[log] + 4);
            let records = logs[log].iter().enumerate();
            for (offset, value) in records.take(until).skip(positions[log]) {
                let is_seen = !rng.random_bool(errs / 2.0);
                if let Some(value) = value.filter(|_| is_seen) {
                    batch.push(((log, value), offset as i64));
                }
            }
            positions[log] = until;
            if rng.random_bool(errs / 16.0) {
                batch.push(((log, 77), until as i64));
            }
        }
        if batch.len() > 1 && rng.random_bool(errs / 4.0) {
            batch.swap(0, 1);
        }
    }
}

fn send(rng: &mut ChaCha8Rng, event: &mut Event, logs: &mut [Vec<Option<i64>>; 2], errs: f64) {
    let response = event.timed.answer;
    for ((log, value), offset) in &mut event.act.sent {
        let is_there = match response {
            Completion::Ok => !rng.random_bool(errs / 2.0),
            Completion::Fail => rng.random_bool(errs),
            _ => rng.random(),
        };
        let again = 1 + usize::from(rng.random_bool(errs / 4.0));
        for _ in 0..again {
            logs[*log].push(is_there.then_some(*value));
        }
        if response == Completion::Ok && !rng.random_bool(errs / 4.0) {
            let at = logs[*log].len() as i64 - 1;
            *offset = Some(if rng.random_bool(errs / 8.0) { 0 } else { at });
        }
    }
}

/// Formats the operation's request and response.
fn write(event: &mut Event) {
    if !matches!(event.timed.function, "send" | "poll" | "txn") {
        event.timed.input = "[0 1]".to_owned();
        event.timed.output = "[0 1]".to_owned();
        return;
    }
    let (mut input, mut output) = (Vec::new(), Vec::new());
    for ((log, value), offset) in &event.act.sent {
        input.push(format!("[:send {log} {value}]"));
        let offset = offset.map_or("nil".to_owned(), |offset| offset.to_string());
        output.push(format!("[:send {log} [{offset} {value}]]"));
    }
    for batch in &event.act.polled {
        input.push("[:poll]".to_owned());
        let of_log = |log: usize| {
            let records: Vec<String> = batch
                .iter()
                .filter(|((of, _), _)| *of == log)
                .map(|((_, value), offset)| format!("[{offset} {value}]"))
                .collect();
            (!records.is_empty()).then(|| format!("{log} [{}]", records.join(" ")))
        };
        let logs: Vec<String> = (0..2).filter_map(of_log).collect();
        output.push(format!("[:poll {{{}}}]", logs.join(", ")));
    }
    event.timed.input = format!("[{}]", input.join(" "));
    event.timed.output = format!("[{}]", output.join(" "));
}

/// A record that a consumer received, as (event, response number, message, offset).
type Got = (usize, usize, Message, i64);

fn got(events: &[Event]) -> Vec<Got> {
    let mut got = Vec::new();
    for (at, event) in events.iter().enumerate() {
        for (nth, batch) in event.act.polled.iter().enumerate() {
            got.extend(
                batch
                    .iter()
                    .map(|&(message, offset)| (at, nth, message, offset)),
            );
        }
    }
    got
}

fn sends(events: &[Event], message: Message) -> Vec<&Event> {
    let sends = events
        .iter()
        .flat_map(|event| event.act.sent.iter().map(move |one| (event, one.0)));
    sends
        .filter(|one| one.1 == message)
        .map(|one| one.0)
        .collect()
}

fn has_wrong_messages(events: &[Event], got: &[Got], reported: &[(Message, i64)]) -> bool {
    let is_wrong = |&(at, _, message, _): &Got| {
        let sends = sends(events, message);
        let reader = &events[at].timed;
        let may_be = |send: &&Event| send.timed.may_be() && send.timed.start < reader.stop;
        !sends.iter().any(may_be) || sends.iter().any(|send| send.timed.start == reader.start)
    };
    let disagree = |(one, at): &(Message, i64)| {
        reported
            .iter()
            .any(|(other, there)| at == there && one.0 == other.0 && one.1 != other.1)
    };
    let is_repeated = |(one, _): &(Message, i64)| {
        let offsets = reported
            .iter()
            .filter(|(other, _)| other == one)
            .map(|(_, at)| at);
        let offsets: BTreeSet<&i64> = offsets.collect();
        let sends = sends(events, *one)
            .into_iter()
            .filter(|send| send.timed.may_be())
            .count();
        sends > 0 && offsets.len() > sends
    };
    got.iter().any(is_wrong) || reported.iter().any(disagree) || reported.iter().any(is_repeated)
}

/// Returns whether the offsets of any process's sends to a log fail to increase.
fn has_wrong_sends(events: &[Event]) -> bool {
    let sent = events
        .iter()
        .filter(|event| event.timed.is_ok())
        .flat_map(|event| {
            let sent = event.act.sent.iter();
            sent.filter_map(|&((log, _), at)| Some((event.process(), log, at?)))
        });
    let sent: Vec<(usize, usize, i64)> = sent.collect();
    (0..sent.len()).any(|one| {
        let mut later = sent[one + 1..].iter();
        later.any(|then| (then.0, then.1) == (sent[one].0, sent[one].1) && then.2 <= sent[one].2)
    })
}

/// Returns the last event between `after` and `until` that reset the consumer's position. Without `after`, searches
/// from the start of the history.
fn last_reset(events: &[Event], after: Option<usize>, until: usize) -> Option<usize> {
    let from = after.unwrap_or(0);
    let mut between = (from..until).rev();
    between.find(|&at| {
        let event = &events[at];
        let is_new = matches!(event.timed.function, "assign" | "subscribe");
        let is_broken = event.polls() && !event.timed.is_ok();
        event.process() == events[until].process() && (is_new || is_broken)
    })
}

fn is_shared(events: &[Event], at: usize) -> bool {
    let mut before = events[..at]
        .iter()
        .rev()
        .filter(|event| event.process() == events[at].process());
    let last = before.find(|event| {
        event.timed.function == "subscribe"
            || (event.timed.function == "assign" && event.timed.is_ok())
    });
    last.is_some_and(|event| event.timed.function == "subscribe")
}

/// For each acknowledged send without an offset, fills in the offset that all polls agree on.
fn with_polled_offsets(events: &[Event]) -> Vec<Event> {
    let got = got(events);
    let mut inferred = events.to_vec();
    for event in inferred.iter_mut().filter(|event| event.timed.is_ok()) {
        for (message, offset) in &mut event.act.sent {
            let polled =
                BTreeSet::from_iter(got.iter().filter(|one| one.2 == *message).map(|one| one.3));
            *offset = offset.or(polled
                .first()
                .copied()
                .filter(|_| polled.len() == 1 && sends(events, *message).len() == 1));
        }
    }
    inferred
}

fn defined(events: &[Event]) -> &'static str {
    let events = &with_polled_offsets(events);
    let got = got(events);
    let has_committed = |event: &&Event| {
        let is_polled = |(message, _): &(Message, Option<i64>)| {
            sends(events, *message).len() == 1 && got.iter().any(|one| one.2 == *message)
        };
        event.timed.is_ok()
            || event.timed.is_open()
                && event.timed.function == "txn"
                && event.act.sent.iter().any(is_polled)
    };
    let acknowledged = events.iter().filter(has_committed);
    let acknowledged =
        acknowledged.flat_map(|event| event.act.sent.iter().map(move |one| (event, one)));
    let acknowledged: Vec<(&Event, &(Message, Option<i64>))> = acknowledged.collect();
    let reported = acknowledged
        .iter()
        .filter_map(|(_, (message, at))| Some((*message, (*at)?)));
    let reported: Vec<(Message, i64)> = reported
        .chain(got.iter().map(|one| (one.2, one.3)))
        .collect();
    if has_wrong_messages(events, &got, &reported) || has_wrong_sends(events) {
        return "violated";
    }
    let all_acknowledged = events
        .iter()
        .all(|event| !event.polls() || event.timed.is_ok());
    let is_polled = |message: &Message| got.iter().any(|one| one.2 == *message);
    for (nth, to) in got.iter().enumerate() {
        let same = |one: &&Got| {
            events[one.0].process() == events[to.0].process()
                && one.2.0 == to.2.0
                && last_reset(events, Some(one.0), to.0).is_none()
        };
        let from = got[..nth].iter().rev().find(same);
        let at_once = from.is_some_and(|from| (from.0, from.1) == (to.0, to.1));
        let is_checked = at_once || !is_shared(events, to.0);
        let between = |at: i64| at < to.3 && from.is_none_or(|from| from.3 < at);
        if let Some(from) = from.filter(|_| is_checked)
            && (from.3 >= to.3
                || reported
                    .iter()
                    .any(|(one, at)| one.0 == to.2.0 && between(*at)))
        {
            return "violated";
        }
        // Returns whether this consumer should have received the record of `send`, whose offset it skipped.
        let must_get = |send: &Event| match from {
            Some(_) => is_checked || all_acknowledged,
            None => {
                let reset = last_reset(events, None, to.0).map(|at| &events[at]);
                let is_later = reset.is_none_or(|reset| {
                    !reset.timed.is_open() && reset.timed.stop < send.timed.start
                });
                all_acknowledged && is_later
            }
        };
        let is_lost = |(send, (message, at)): &(&Event, &(Message, Option<i64>))| {
            message.0 == to.2.0 && at.is_some_and(between) && !is_polled(message) && must_get(send)
        };
        if acknowledged.iter().any(is_lost) {
            return "violated";
        }
    }
    let is_read = |(_, (message, _)): &(&Event, &(Message, Option<i64>))| is_polled(message);
    let is_valid = acknowledged.iter().all(is_read) && !got.is_empty();
    if is_valid { "valid" } else { "undecided" }
}

#[test]
fn kafka_matches_definition() {
    let patterns = [
        "inconsistent-offsets",
        "duplicate",
        "G1a",
        "unexpected",
        "precommitted-read",
        "lost-write",
        "int-poll-skip",
        "poll-skip",
        "int-nonmonotonic-poll",
        "nonmonotonic-poll",
        "int-nonmonotonic-send",
        "nonmonotonic-send",
    ];
    let keys = [Some("0"), Some("1")];
    let options = Options::new(Model::Kafka);
    let timed = |event: &Event| event.timed.clone();
    compare_generated(&options, &patterns, &keys, draw, timed, defined);
}
