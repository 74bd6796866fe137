//! Determines how far into a run the first evidence of a violation appeared, on the history's clock.
//!
//! For an anomaly among client operations, this is when the last of them completed. For an unexpected step outcome or
//! node exit, it is the time of that event, and for lost writes it is the end of the final reads. Findings on disk and
//! outages have no such timestamp, so the duration of the entire run is used.

use elle_rs::history::FaultStep;
use keyquake_findings::FindingContext;
use keyquake_invariants::{Anomaly, Invariant};
use keyquake_judge::{InvariantVerdict, Violation};
use keyquake_record::Timeline;

/// Returns the seconds from the start of the workloads to the first evidence, or `None` if the histories have no
/// evidence.
pub fn seconds(context: &FindingContext, broken: &InvariantVerdict) -> Option<f64> {
    let is_on_disk = |finding: &Violation| {
        let file = finding.location.file.as_ref();
        file.is_some_and(|file| !file.ends_with(".jsonl"))
    };
    let complete = |finding: &Violation| context.operations(finding).map(|one| one.last_ns()).max();
    // Skip findings about unavailability, because the operations that they cite do not prove the outage by themselves.
    let present = broken
        .findings
        .iter()
        .filter(|one| one.anomaly != Anomaly::Unavailable && !is_on_disk(one));
    let timeline = &context.timeline;
    let first_ns = if broken.id == Invariant::Dur {
        timeline.read_back_ns?
    } else {
        present
            .filter_map(complete)
            .chain(event_times(timeline, &broken.id))
            .min()?
    };
    Some(first_ns.saturating_sub(timeline.main_ns?) as f64 / 1e9)
}

/// Returns the times of the events that directly violate the invariant `id`: unexpected step outcomes, node exits and
/// failed recoveries.
fn event_times(timeline: &Timeline, id: &str) -> Vec<u64> {
    let outcomes = timeline
        .outcomes
        .iter()
        .filter(|one| one.event.invariant == id && one.is_violation());
    let mut times = Vec::from_iter(outcomes.map(|one| one.event.time_ns));
    if id == Invariant::RolRestart {
        times.extend(timeline.exits.iter().map(|(exit, _)| exit.time_ns));
        let faults = timeline.faults.values();
        times.extend(faults.filter_map(|fault| fault.time_of(FaultStep::HealFailed)));
    }
    times
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use elle_rs::history::{Action, Event, Kind, Op, OutcomeEvent, Phase, PhaseEvent};
    use keyquake_judge::Verdict;
    use keyquake_record::{Facts, RecordedRun};

    use super::*;

    /// Returns a history whose workloads start at 1 s. It has an operation from 2 s to 3 s, a step with an unexpected
    /// outcome at 5 s, and a final read that completes at 9 s.
    fn events() -> Vec<Event> {
        let phase = |index, second: u64, phase| {
            let time_ns = second * 1_000_000_000;
            Event::Phase(PhaseEvent {
                index,
                time_ns,
                phase,
            })
        };
        let op = |index, second: u64, kind| {
            let action = Action::Read {
                key: 1,
                value: None,
            };
            Event::Op(Op {
                index,
                time_ns: second * 1_000_000_000,
                process: 1,
                kind,
                action,
                node: None,
                error: None,
            })
        };
        let outcome = Event::Outcome(OutcomeEvent {
            index: 4,
            time_ns: 5_000_000_000,
            fault: 0,
            invariant: "ROL-GATE".to_owned(),
            subject: String::new(),
            node: None,
            expected: vec!["refused".to_owned()],
            because: String::new(),
            observed: "accepted".to_owned(),
            evidence: String::new(),
        });
        vec![
            phase(0, 1, Phase::Main),
            op(1, 2, Kind::Invoke),
            op(3, 3, Kind::Ok),
            outcome,
            phase(5, 9, Phase::End),
        ]
    }

    fn found(run: &Path, id: &str, anomaly: &str, ops: &[u64], file: Option<&str>) -> Option<f64> {
        let finding = Violation {
            anomaly: anomaly.to_owned(),
            ops: ops.to_vec(),
            history: file.map(str::to_owned),
            ..Violation::default()
        };
        let broken = InvariantVerdict {
            id: id.to_owned(),
            verdict: Verdict::Violated,
            reason: String::new(),
            findings: vec![finding],
            exercised: None,
            unchecked: Vec::new(),
        };
        let run = RecordedRun {
            path: run.join("history.kqh"),
            timeline: Timeline::of(&events(), &Facts::default()),
            events: events(),
            is_whole: true,
            ..RecordedRun::default()
        };
        seconds(&FindingContext::of(&run, &broken.findings)?, &broken)
    }

    #[test]
    fn object_finding_is_timed_by_its_own_history() {
        let dir = tempfile::tempdir().unwrap();
        let line = |index, second, kind| {
            format!(
                "{{\"index\":{index},\"process\":3,\"time\":{second}000000000,\"type\":\"{kind}\",\"f\":\"read\"}}\n"
            )
        };
        // The run's main history also has an operation with this index, which completes at 3 s.
        let lines = [(0, 1, "invoke"), (1, 6, "invoke"), (2, 7, "ok")];
        let text: String = lines
            .map(|(index, at, kind)| line(index, at, kind))
            .concat();
        std::fs::write(dir.path().join("1.jsonl"), text).unwrap();
        let found = found(dir.path(), "OBJ", "nonlinearizable", &[1], Some("1.jsonl"));
        assert_eq!(found, Some(6.0));
    }

    #[test]
    fn finding_is_timed_by_its_last_evidence() {
        let found = |id, anomaly, ops: &[u64]| found(Path::new(""), id, anomaly, ops, None);
        assert_eq!(found("LIN", "stale-read", &[1]), Some(2.0));
        assert_eq!(found("ROL-GATE", "unexpected-outcome", &[]), Some(4.0));
        assert_eq!(found("DUR", "lost-append", &[1]), Some(8.0));
        // Disk findings and missing responses have no timestamp in the history.
        assert_eq!(found("ENC-OPEN", "moved", &[]), None);
        assert_eq!(found("AVAIL", "unavailable", &[1]), None);
        assert_eq!(found("ROL-HALT", "unexpected-outcome", &[]), None);
    }
}
