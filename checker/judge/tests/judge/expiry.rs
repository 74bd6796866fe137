//! The check of expiring elements allows for the clock skew between nodes.

use std::fs;

use keyquake_judge::{Expectations, Verdict, WrongClock, check_objects};
use serde_json::{Value, json};

use crate::objects::history;

const SECOND: u64 = 1_000_000_000;

/// Returns the verdict on an element that is added at 20 s, may expire at 30 s and must have expired by 32 s. Each
/// entry of `reads` gives the time of a read in seconds, and whether it found the element.
fn verdict(reads: &[(u64, bool)], clocks: &[WrongClock]) -> Verdict {
    verdict_with_removal(reads, None, clocks)
}

/// Like [`verdict`], but adds a removal by a client with the given start time, end time and completion type.
fn verdict_with_removal(
    reads: &[(u64, bool)],
    removal: Option<(u64, u64, &str)>,
    clocks: &[WrongClock],
) -> Verdict {
    let mut operations = vec![
        (20, Some("n1"), "add", Some(json!(null))),
        (30, None, "remove", None),
        (32, None, "contains", Some(json!(false))),
    ];
    let read =
        |&(second, found): &(u64, bool)| (second, Some("n2"), "contains", Some(json!(found)));
    operations.extend(reads.iter().map(read));
    let line = |second: u64,
                process: usize,
                node: Option<&str>,
                f: &str,
                kind: &str,
                value: Value| {
        json!({
            "time": second * SECOND, "key": 5, "process": process, "node": node, "f": f, "type": kind, "value": value,
        })
    };
    let mut lines = Vec::new();
    for (process, (second, node, f, response)) in operations.into_iter().enumerate() {
        lines.push(line(second, process, node, f, "invoke", json!(1)));
        lines.extend(response.map(|value| line(second, process, node, f, "ok", value)));
    }
    if let Some((start, end, kind)) = removal {
        lines.push(line(start, 99, Some("n3"), "remove", "invoke", json!(1)));
        lines.push(line(end, 99, Some("n3"), "remove", kind, json!(true)));
    }
    lines.sort_by_key(|line| line["time"].as_u64());
    let text = String::from_iter(lines.iter().map(|line| format!("{line}\n")));
    let directory = tempfile::tempdir().unwrap();
    let history = history("set", &directory.path().join("2.jsonl"), "expiry");
    fs::write(&history.path, text).unwrap();
    let expectations = Expectations {
        wrong_clocks: clocks.to_vec(),
        ..Expectations::new(Default::default())
    };
    let verdicts = check_objects(&[history], &[], &expectations).invariants;
    verdicts.iter().find(|one| one.id == "OBJ").unwrap().verdict
}

fn wrong((from, until): (u64, u64), ahead: u64, behind: u64) -> WrongClock {
    WrongClock {
        from_ns: from * SECOND,
        until_ns: until * SECOND,
        ahead_ns: ahead * SECOND,
        behind_ns: behind * SECOND,
    }
}

#[test]
fn a_lifetime_is_widened_by_exactly_the_clock_skew() {
    let clocks = [wrong((19, 22), 2, 0), wrong((21, 50), 0, 3)];
    for within in [
        &[(25, false)][..],
        &[(37, true)],
        &[(28, false), (31, true)],
    ] {
        assert_eq!(verdict(within, &[]), Verdict::Violated, "{within:?}");
        assert_eq!(verdict(within, &clocks), Verdict::Valid, "{within:?}");
    }
    assert_eq!(verdict(&[(24, true), (38, false)], &clocks), Verdict::Valid);
    for outside in [(24, false), (38, true)] {
        assert_eq!(verdict(&[outside], &clocks), Verdict::Violated);
    }
}

#[test]
fn unrelated_clock_skew_excuses_nothing() {
    let early = [(29, false)];
    assert_eq!(verdict(&early, &[wrong((5, 10), 0, 60)]), Verdict::Violated);
    assert_eq!(
        verdict(&early, &[wrong((40, 45), 60, 0)]),
        Verdict::Violated
    );
    // A store may never let its clock go backward. After a forward skew, its clock then stays ahead for a duration
    // equal to the offset.
    let late = [(36, true)];
    assert_eq!(verdict(&late, &[wrong((5, 10), 9, 0)]), Verdict::Violated);
    assert_eq!(verdict(&late, &[wrong((5, 10), 15, 0)]), Verdict::Valid);
}

#[test]
fn a_removal_that_ends_within_the_skew_explains_earlier_reads() {
    let clocks = [wrong((19, 50), 2, 0)];
    for kind in ["ok", "info"] {
        let verdict =
            |second| verdict_with_removal(&[(second, false)], Some((24, 29, kind)), &clocks);
        assert_eq!(verdict(25), Verdict::Valid, "{kind}");
        assert_eq!(verdict(23), Verdict::Violated, "{kind}");
    }
}
