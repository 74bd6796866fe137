//! Lists the disk steps of an operation, and determines whether a crash hit one of them.

use std::fmt;

use elle_rs::history::{Action, Event, Kind};
use keyquake_cluster::{DiskStep, StepPattern};

/// The minimum length of a name that is treated as randomly generated.
const RANDOM_MIN: usize = 8;

/// A node's disk step, and its time since the start of the run in nanoseconds.
pub type TimedStep = (u64, DiskStep);

/// A disk step (such as a rename or a sync) of the operation, with a pattern that matches the same step in other runs.
#[derive(Clone, Debug)]
pub struct ListedDiskStep {
    /// The 1-based index among the operation's disk steps.
    pub number: u32,
    /// The pattern that matches this step. Its `number` field distinguishes otherwise identical steps.
    pub pattern: StepPattern,
    /// Whether the node also performs this step when serving client requests.
    pub is_usual: bool,
    step: DiskStep,
}

impl fmt::Display for ListedDiskStep {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.step.fmt(f)
    }
}

/// Returns the disk steps that belong to the operation, which are the elements of `steps` up to the time `response_ns`.
pub fn listed(steps: &[TimedStep], response_ns: u64) -> Vec<ListedDiskStep> {
    let (of_operation, later): (Vec<_>, Vec<_>) = steps
        .iter()
        .partition(|(time_ns, _)| *time_ns <= response_ns);
    let one = |(at, (_, step)): (usize, &&TimedStep)| {
        let mut pattern = StepPattern {
            file: without_numbers(&step.file.to_string_lossy()),
            event: Some(step.event),
            before_folder_sync: false,
            number: 0,
        };
        let alike = of_operation[..=at].iter();
        pattern.number = alike.filter(|(_, other)| pattern.fits(other)).count() as u32;
        ListedDiskStep {
            number: at as u32 + 1,
            is_usual: later.iter().any(|(_, other)| pattern.fits(other)),
            pattern,
            step: step.clone(),
        }
    };
    of_operation.iter().enumerate().map(one).collect()
}

/// Replaces numbers and random names with `*`, because they differ between runs.
fn without_numbers(path: &str) -> String {
    let mut pattern = String::new();
    for word in path.split_inclusive(|ch: char| !ch.is_ascii_alphanumeric()) {
        let name = word.trim_end_matches(|ch: char| !ch.is_ascii_alphanumeric());
        let normalized = if is_random(name) {
            format!("*{}", &word[name.len()..])
        } else {
            word.to_owned()
        };
        for ch in normalized.chars() {
            match ch.is_ascii_digit() || ch == '*' {
                true if pattern.ends_with('*') => {}
                true => pattern.push('*'),
                false => pattern.push(ch),
            }
        }
    }
    pattern
}

/// Returns whether a name looks generated: it is long, and is either hexadecimal, or a temporary name such as
/// `tmppecjdu`, or has a lowercase letter before an uppercase one, such as `or0cSRBv`.
fn is_random(name: &str) -> bool {
    let small = name.find(|ch: char| ch.is_ascii_lowercase());
    let large = name.rfind(|ch: char| ch.is_ascii_uppercase());
    let is_mixed = small.zip(large).is_some_and(|(small, large)| small < large);
    let is_hex = name.bytes().all(|byte| byte.is_ascii_hexdigit());
    name.len() >= RANDOM_MIN && (is_mixed || is_hex || name.starts_with("tmp"))
}

/// Returns whether a crash at `crashed_ns` hit the step `wanted` of the operation that started at `started_ns`. The
/// node's last step before the crash must match `wanted`, and that step must belong to the operation. This is not
/// certain if a matching step occurred before the operation, or if a concurrent client write could have caused it.
pub fn is_hit(
    wanted: &ListedDiskStep,
    steps: &[TimedStep],
    events: &[Event],
    (started_ns, crashed_ns): (u64, u64),
) -> bool {
    let mut before = steps.iter().filter(|(time_ns, _)| *time_ns <= crashed_ns);
    let fits = |(_, step): &TimedStep| wanted.pattern.fits(step);
    let is_last = before.clone().next_back().is_some_and(fits);
    let is_early = |step: &TimedStep| step.0 < started_ns && fits(step);
    let had_same = before.clone().any(is_early);
    let first = before.find(|(time_ns, _)| *time_ns >= started_ns);
    let is_others = wanted.is_usual
        && first.is_some_and(|(first_ns, _)| was_written(events, *first_ns, crashed_ns));
    is_last && !had_same && !is_others
}

/// Returns whether a client write was in flight during this interval.
pub fn was_written(events: &[Event], since_ns: u64, until_ns: u64) -> bool {
    let mut in_progress = std::collections::BTreeSet::new();
    for event in events {
        let Event::Op(operation) = event else {
            continue;
        };
        if matches!(operation.action, Action::Read { .. }) {
            continue;
        }
        if operation.kind != Kind::Invoke {
            let was_open = in_progress.remove(&operation.process);
            if was_open && operation.time_ns >= since_ns {
                return true;
            }
        } else if operation.time_ns > until_ns {
            break;
        } else {
            in_progress.insert(operation.process);
        }
    }
    !in_progress.is_empty()
}

#[cfg(test)]
mod tests {
    use elle_rs::history::Op;

    use super::*;

    fn steps(taken: &[(u64, &str, &str)]) -> Vec<TimedStep> {
        let step = |(time_ns, event, file): &(u64, &str, &str)| {
            let (event, file) = (event.parse().unwrap(), file.into());
            (*time_ns, DiskStep { event, file })
        };
        taken.iter().map(step).collect()
    }

    /// Returns the events of one write between two timestamps.
    fn write(from_ns: u64, to_ns: u64) -> [Event; 2] {
        let event = |time_ns, kind| {
            Event::Op(Op {
                index: time_ns,
                time_ns,
                process: 1,
                kind,
                action: Action::Write {
                    key: 1,
                    value: from_ns,
                },
                node: None,
                error: None,
            })
        };
        [event(from_ns, Kind::Invoke), event(to_ns, Kind::Ok)]
    }

    /// Returns the steps of a key rotation: the log entry is synced, the sidecar is written, and the response is
    /// synced.
    fn rotation() -> Vec<ListedDiskStep> {
        let steps = steps(&[
            (10, "synced", "wal/0001/0.jnl"),
            (11, "created", "keys/sidecar.json.tmp"),
            (12, "renamed", "keys/sidecar.json"),
            (13, "synced", "wal/0001/0.jnl"),
            (90, "synced", "wal/0002/7.jnl"),
        ]);
        listed(&steps, 20)
    }

    #[test]
    fn distinguishes_steps_by_file_and_number() {
        let listed = rotation();
        let of = |step: &ListedDiskStep| {
            let pattern = &step.pattern;
            (pattern.file.clone(), pattern.number, step.is_usual)
        };
        let found: Vec<_> = listed.iter().map(of).collect();
        let expected = [
            ("wal/*/*.jnl", 1, true),
            ("keys/sidecar.json.tmp", 1, false),
            ("keys/sidecar.json", 1, false),
            ("wal/*/*.jnl", 2, true),
        ];
        let expected = expected.map(|(file, number, usual)| (file.to_owned(), number, usual));
        assert_eq!(found, expected);
    }

    #[test]
    fn replaces_random_names_with_wildcards() {
        for (path, pattern) in [
            ("_js_/S-R3F-or0cSRBv/msgs/1.blk", "_js_/S-R*F-*/msgs/*.blk"),
            ("MANIFEST-000012", "MANIFEST-*"),
            ("000000000000007a.fsm.0cef8c05.tmp", "*.fsm.*.tmp"),
            ("keyspaces/0/.tmppecjdu", "keyspaces/*/.*"),
            (
                "appendonlydir/appendonly.aof.1.incr.aof",
                "appendonlydir/appendonly.aof.*.incr.aof",
            ),
        ] {
            assert_eq!(without_numbers(path), pattern);
        }
    }

    #[test]
    fn step_that_clients_may_have_caused_is_not_a_hit() {
        let listed = rotation();
        let at_log = steps(&[(10, "synced", "wal/0001/0.jnl"), (99, "created", "x")]);
        let hit = |step: usize, steps: &[TimedStep], events: &[Event]| {
            is_hit(&listed[step], steps, events, (5, 20))
        };
        assert!(hit(0, &at_log, &[]) && hit(0, &at_log, &write(1, 4)));
        for busy in [write(1, 10), write(8, 30), write(12, 14)] {
            assert!(!hit(0, &at_log, &busy), "{busy:?}");
        }
        let at_name = steps(&[
            (10, "synced", "wal/0001/0.jnl"),
            (12, "renamed", "keys/sidecar.json"),
        ]);
        assert!(hit(2, &at_name, &write(1, 30)));
        // None of these crashes hit the target step. The node crashed at a different step, performed another step
        // before it went down, or had already performed the same step earlier.
        assert!(!hit(2, &at_log, &[]) && !hit(1, &at_name, &[]) && !hit(0, &[], &[]));
        let early = steps(&[
            (3, "synced", "wal/0001/0.jnl"),
            (10, "synced", "wal/0001/0.jnl"),
        ]);
        assert!(!hit(3, &early, &[]));
    }
}
