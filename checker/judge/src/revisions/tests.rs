//! Tests for the revision log checks. Each entry's timestamp is its position in the log.

use elle_rs::history::{Event, Phase, PhaseEvent};
use keyquake_record::{
    InvariantVerdict, KeyChange, NumberedChange, RecordedRun, RequestKind, RevisionEntry,
    RevisionLine, RevisionResponse, Verdict, WatchMessage,
};

use super::check_log;
use crate::context::CheckContext;
use crate::expectations::{Expectations, TerminatingFaults};
use crate::recorded::InMemory;

const NONE: [&str; 0] = [];

fn expectations() -> Expectations {
    Expectations::new(TerminatingFaults::default())
}

fn text(entries: &[RevisionEntry]) -> String {
    let mut text = String::new();
    for (time_ns, entry) in (0..).zip(entries) {
        let line = RevisionLine {
            time_ns,
            node: 0,
            entry: entry.clone(),
        };
        text += &line.to_json().unwrap();
        text.push('\n');
    }
    text
}

fn verdicts(text: &str) -> Vec<InvariantVerdict> {
    verdicts_with(text, &expectations())
}

fn verdicts_with(text: &str, expectations: &Expectations) -> Vec<InvariantVerdict> {
    let events = &[Event::Phase(PhaseEvent {
        index: 0,
        time_ns: 0,
        phase: Phase::Main,
    })];
    let run = RecordedRun::default();
    let Ok(context) = CheckContext::of(&InMemory { events, torn: None }, &run, expectations);
    check_log(text.as_bytes(), &context, expectations)
}

fn anomalies(entries: &[RevisionEntry]) -> Vec<String> {
    let verdicts = verdicts(&text(entries));
    let findings = verdicts.into_iter().flat_map(|verdict| verdict.findings);
    findings.map(|violation| violation.anomaly).collect()
}

fn put(key: &str, value: u8) -> KeyChange {
    KeyChange::put(key.as_bytes(), &[value])
}

fn attempt(change: &KeyChange) -> RevisionEntry {
    RevisionEntry::Attempt(vec![change.clone()])
}

fn numbered(revision: u64, change: &KeyChange) -> NumberedChange {
    let change = change.clone();
    NumberedChange { revision, change }
}

fn response(sent_ns: u64, kind: RequestKind, revision: Option<u64>) -> RevisionResponse {
    RevisionResponse {
        sent_ns,
        kind,
        stream: String::new(),
        revision,
        written: Vec::new(),
        read: Vec::new(),
    }
}

fn write(sent_ns: u64, revision: u64, change: &KeyChange) -> RevisionEntry {
    RevisionEntry::Response(RevisionResponse {
        written: vec![change.clone()],
        ..response(sent_ns, RequestKind::Write, Some(revision))
    })
}

fn read(sent_ns: u64, revision: u64, change: &KeyChange) -> RevisionEntry {
    RevisionEntry::Response(RevisionResponse {
        read: vec![numbered(revision, change)],
        ..response(sent_ns, RequestKind::Read, None)
    })
}

#[test]
fn only_later_requests_need_later_revisions() {
    let (a, b) = (put("a", 1), put("b", 1));
    assert_eq!(anomalies(&[write(0, 5, &a), write(0, 4, &b)]), NONE);
    let regressed = ["revision-goes-back"];
    assert_eq!(anomalies(&[write(0, 5, &a), write(1, 4, &b)]), regressed);
    let header = |kind, revision| RevisionEntry::Response(response(1, kind, Some(revision)));
    let after_write = |entry| anomalies(&[write(0, 5, &a), entry]);
    assert_eq!(after_write(header(RequestKind::Read, 5)), NONE);
    assert_eq!(after_write(header(RequestKind::Read, 4)), regressed);
    assert_eq!(after_write(header(RequestKind::PastRead, 4)), NONE);
    assert_eq!(after_write(read(1, 3, &b)), NONE);
    assert_eq!(after_write(read(1, 3, &put("a", 0))), regressed);
}

#[test]
fn streams_are_independent() {
    let other = RevisionEntry::Response(RevisionResponse {
        stream: "other".to_owned(),
        ..response(1, RequestKind::Write, Some(5))
    });
    assert_eq!(anomalies(&[write(0, 5, &put("a", 1)), other]), NONE);
}

#[test]
fn stale_reads_are_allowed_if_the_store_promises_no_more() {
    let log = text(&[write(0, 5, &put("a", 1)), read(1, 3, &put("a", 0))]);
    let mut expectations = expectations();
    expectations.promises.has_stale_followers = true;
    let verdicts = verdicts_with(&log, &expectations);
    assert_eq!(verdicts[0].verdict, Verdict::Valid);
}

#[test]
fn a_revision_belongs_to_one_write() {
    let (a, b) = (put("a", 1), put("b", 1));
    let reused = anomalies(&[write(0, 5, &a), write(0, 5, &b)]);
    assert_eq!(reused, ["revision-reused"]);
    for entries in [
        [write(0, 5, &a), read(0, 5, &b)],
        [read(0, 5, &b), write(0, 5, &a)],
        [read(0, 5, &a), read(0, 5, &put("a", 2))],
    ] {
        assert_eq!(anomalies(&entries), ["revisions-differ"]);
    }
    // An unacknowledged transaction may have written both keys.
    assert_eq!(anomalies(&[read(0, 5, &a), read(0, 5, &b)]), NONE);
}

#[test]
fn each_attempt_explains_one_revision() {
    let a = put("a", 1);
    let once = [attempt(&a), write(0, 5, &a), read(0, 6, &a)];
    assert_eq!(anomalies(&once), ["revisions-differ"]);
    let twice = [attempt(&a), write(0, 5, &a), attempt(&a), read(0, 6, &a)];
    assert_eq!(anomalies(&twice), NONE);
}

#[test]
fn missing_evidence_is_inconclusive() {
    let log = text(&[write(0, 5, &put("a", 1))]);
    let verdict = |text: &str| verdicts(text)[0].verdict;
    assert_eq!(verdict(""), Verdict::Inconclusive);
    assert_eq!(verdict(&format!("{log}{{\"time")), Verdict::Valid);
    assert_eq!(verdict(&format!("{log}{{\n{log}")), Verdict::Inconclusive);
}

/// Returns the changes of revisions 2 to 5 in the watch tests. Only the keys that start with `w` are watched.
fn history() -> [Vec<KeyChange>; 4] {
    [
        vec![put("w1", 1)],
        vec![put("other", 1)],
        vec![KeyChange::deletion(b"w1"), put("w2", 2)],
        vec![put("w1", 3)],
    ]
}

/// Returns a response with the watched changes of these revisions.
fn events(revisions: &[u64]) -> WatchMessage {
    let mut events = Vec::new();
    for &revision in revisions {
        for change in &history()[revision as usize - 2] {
            events.push(numbered(revision, change));
        }
    }
    WatchMessage::Events(events)
}

/// Returns the verdict on a watch that receives these messages. The log records the messages before the
/// acknowledgements of the writes.
fn watched(start: u64, messages: &[WatchMessage]) -> InvariantVerdict {
    let prefix = "w".to_owned();
    let opened = [WatchMessage::Opened {
        prefix,
        start,
        resident: false,
    }];
    let mut entries = Vec::from(history().map(RevisionEntry::Attempt));
    for message in opened.iter().chain(messages).cloned() {
        entries.push(RevisionEntry::Watch { id: 7, message });
    }
    for (revision, written) in (2..).zip(history()) {
        entries.push(RevisionEntry::Response(RevisionResponse {
            written,
            ..response(0, RequestKind::Write, Some(revision))
        }));
    }
    verdicts(&text(&entries)).remove(1)
}

#[test]
fn a_watch_may_lag_start_anywhere_and_be_compacted() {
    use WatchMessage::{Compacted, Progress};
    for (start, messages) in [
        (1, vec![events(&[2]), Progress(3), events(&[4, 5])]),
        (1, vec![events(&[2])]),
        (5, vec![Progress(4), events(&[5]), Progress(5), Progress(5)]),
        (2, vec![events(&[2]), Compacted(4)]),
    ] {
        let verdict = watched(start, &messages);
        assert_eq!(verdict.verdict, Verdict::Valid, "{messages:?}");
    }
    assert_eq!(watched(1, &[]).verdict, Verdict::Inconclusive);
}

#[test]
fn each_broken_watch_guarantee_is_reported() {
    use WatchMessage::{Compacted, Events, Progress};
    let half = Events(vec![numbered(4, &put("w2", 2))]);
    let invented = Events(vec![numbered(6, &put("w1", 9))]);
    for (start, messages, anomaly) in [
        (2, vec![events(&[4])], "missed-event"),
        (2, vec![events(&[2]), events(&[5])], "missed-event"),
        (4, vec![half], "missed-event"),
        (2, vec![events(&[2]), events(&[2])], "repeated-event"),
        (4, vec![events(&[5, 4])], "event-out-of-order"),
        (5, vec![events(&[4, 5])], "event-out-of-order"),
        (2, vec![Progress(2), events(&[2])], "early-progress"),
        (5, vec![Progress(3)], "stale-progress"),
        (4, vec![events(&[4, 5]), Progress(4)], "stale-progress"),
        (6, vec![Progress(8), Progress(7)], "stale-progress"),
        (4, vec![Compacted(4)], "false-compaction"),
        (6, vec![invented], "unwritten-event"),
    ] {
        let findings = watched(start, &messages).findings;
        assert_eq!(findings.len(), 1, "{messages:?}");
        assert_eq!(findings[0].anomaly, anomaly, "{messages:?}");
    }
}

#[test]
fn a_watch_reports_its_first_violation_of_each_kind() {
    use WatchMessage::Progress;
    let messages = [
        Progress(2),
        Progress(2),
        events(&[2]),
        events(&[2, 5]),
        events(&[5]),
        Progress(3),
    ];
    let findings = watched(2, &messages).findings;
    assert_eq!(
        Vec::from_iter(findings.iter().map(|one| &one.anomaly)),
        [
            "early-progress",
            "repeated-event",
            "missed-event",
            "stale-progress"
        ]
    );
}

/// Returns the anomalies of a watch that is opened from revision 2, while `key` is written at revisions 2 to 99. After
/// each write, the watch receives the message that `after` returns for its revision. The bound is 20 lines.
fn followed(resident: bool, key: &str, after: impl Fn(u64) -> Option<WatchMessage>) -> Vec<String> {
    let watch = |message| RevisionEntry::Watch { id: 7, message };
    let mut entries = vec![watch(opened(resident))];
    for revision in 2..100 {
        let change = put(key, revision as u8);
        entries.extend([attempt(&change), write(0, revision, &change)]);
        entries.extend(after(revision).map(watch));
    }
    let mut expectations = expectations();
    expectations.promises.recovery_bound_ns = 20;
    let findings = verdicts_with(&text(&entries), &expectations)
        .remove(1)
        .findings;
    findings.into_iter().map(|one| one.anomaly).collect()
}

fn opened(resident: bool) -> WatchMessage {
    WatchMessage::Opened {
        prefix: "w".to_owned(),
        start: 2,
        resident,
    }
}

#[test]
fn a_resident_watch_may_lag_but_not_stop() {
    let event =
        |revision: u64| WatchMessage::Events(vec![numbered(revision, &put("w", revision as u8))]);
    let stops = |revision| (revision < 50).then(|| event(revision));
    assert_eq!(followed(true, "w", stops), ["watch-stopped"]);
    let starts_late = |revision| (revision >= 50).then(|| event(revision - 48));
    assert_eq!(followed(true, "w", starts_late), ["watch-stopped"]);
    assert_eq!(
        followed(true, "w", |_| Some(opened(true))),
        ["watch-stopped"]
    );

    let lags = |revision| (revision % 3 == 0).then(|| event(revision / 3 + 1));
    assert_eq!(followed(true, "w", lags), NONE);
    assert_eq!(followed(true, "other", |_| None), NONE);
    assert_eq!(followed(false, "w", stops), NONE);
}
