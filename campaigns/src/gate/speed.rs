//! Measures the performance of a store in one run.

use std::time::Duration;

use elle_rs::history::pairs::pair;
use elle_rs::history::{Event, FaultStep, Kind, Phase};
use keyquake_plan::Plan;
use keyquake_runner::closing_restart;
use serde::{Deserialize, Serialize};

/// Differences below these thresholds are attributed to noise on the host.
const NOISE_MS: f64 = 20.0;
const NOISE_P99_MS: f64 = 200.0;
const NOISE_RECOVERY_S: f64 = 2.0;

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct Speed {
    /// Successful operations per second while the workloads ran.
    pub operations_per_s: f64,
    /// The median latency of successful operations.
    pub median_ms: f64,
    /// The 99th percentile latency of successful operations.
    pub p99_ms: f64,
    /// The longest time from healing a fault to the next successful operation.
    pub recovery_s: f64,
}

impl Speed {
    /// Like [`Self::of`], but ignores a closing restart. A baseline then also applies to the form without it.
    pub fn of_plan(plan: &Plan, events: &[Event]) -> Option<Speed> {
        let closing = closing_restart(plan);
        let is_closing = |event: &Event| matches!(event, Event::Fault(one) if Some(one.fault as usize) == closing);
        Speed::of(events.split(is_closing).next()?)
    }

    /// Computes the performance metrics from a run's history. Returns `None` if no operation succeeded.
    fn of(events: &[Event]) -> Option<Speed> {
        let phase = |wanted| {
            events.iter().find_map(|event| match event {
                Event::Phase(phase) if phase.phase == wanted => Some(phase.time_ns),
                _ => None,
            })
        };
        let started = phase(Phase::Main)?;
        let finished = phase(Phase::Final).or_else(|| events.last().map(Event::time_ns))?;
        let pairs = pair(events).ok()?;
        let times = pairs.iter().filter_map(|pair| {
            let complete = &events[pair.complete? as usize];
            let is_ok = matches!(complete, Event::Op(op) if op.kind == Kind::Ok);
            let is_measured = is_ok && complete.time_ns() <= finished;
            is_measured.then(|| (events[pair.invoke as usize].time_ns(), complete.time_ns()))
        });
        let mut successes: Vec<u64> = Vec::new();
        let mut waits: Vec<u64> = Vec::new();
        for (from, to) in times.filter(|(from, _)| *from >= started) {
            successes.push(to);
            waits.push(to - from);
        }
        waits.sort_unstable();
        successes.sort_unstable();
        let healed = events.iter().filter_map(|event| match event {
            Event::Fault(fault) if fault.step == FaultStep::Healed => Some(fault.time_ns),
            _ => None,
        });
        let recoveries = healed.filter_map(|healed| {
            let next = successes.partition_point(|success| *success < healed);
            Some(successes.get(next)? - healed)
        });
        Some(Speed {
            operations_per_s: successes.len() as f64 / seconds(finished.saturating_sub(started)),
            median_ms: percentile_ms(&waits, 50)?,
            p99_ms: percentile_ms(&waits, 99)?,
            recovery_s: seconds(recoveries.max().unwrap_or_default()),
        })
    }

    /// Returns the better value of each metric, because the worse value may be caused by host load.
    pub fn best(self, other: Speed) -> Speed {
        Speed {
            operations_per_s: self.operations_per_s.max(other.operations_per_s),
            median_ms: self.median_ms.min(other.median_ms),
            p99_ms: self.p99_ms.min(other.p99_ms),
            recovery_s: self.recovery_s.min(other.recovery_s),
        }
    }

    /// Describes the metrics that are more than `ratio` times worse than in `before`.
    pub fn slower_than(&self, before: &Speed, ratio: f64) -> Option<String> {
        let grown =
            |now: f64, before: f64, noise: f64| now > before * ratio && now - before > noise;
        let mut worse = Vec::new();
        if self.operations_per_s * ratio < before.operations_per_s {
            worse.push(format!(
                "throughput fell to {:.0} operations/s from {:.0}",
                self.operations_per_s, before.operations_per_s
            ));
        }
        for (what, now, before, noise) in [
            ("median", self.median_ms, before.median_ms, NOISE_MS),
            ("p99", self.p99_ms, before.p99_ms, NOISE_P99_MS),
        ] {
            if grown(now, before, noise) {
                worse.push(format!(
                    "{what} latency rose to {now:.0} ms from {before:.0} ms"
                ));
            }
        }
        if grown(self.recovery_s, before.recovery_s, NOISE_RECOVERY_S) {
            worse.push(format!(
                "recovery time after a fault rose to {:.1} s from {:.1} s",
                self.recovery_s, before.recovery_s
            ));
        }
        (!worse.is_empty()).then(|| worse.join("; "))
    }
}

/// Returns a percentile of the sorted nanosecond values, in milliseconds. Returns `None` if there are no values.
pub fn percentile_ms(sorted: &[u64], percent: usize) -> Option<f64> {
    let time = sorted.get(sorted.len() * percent / 100)?;
    Some(*time as f64 / 1e6)
}

fn seconds(nanoseconds: u64) -> f64 {
    Duration::from_nanos(nanoseconds.max(1)).as_secs_f64()
}

#[cfg(test)]
mod tests {
    use elle_rs::history::{Action, FaultEvent, Op, PhaseEvent};

    use super::*;

    fn op(millisecond: u64, kind: Kind, process: u32) -> Event {
        Event::Op(Op {
            index: millisecond,
            time_ns: millisecond * 1_000_000,
            process,
            kind,
            action: Action::Read {
                key: 1,
                value: None,
            },
            node: None,
            error: None,
        })
    }

    fn phase(millisecond: u64, phase: Phase) -> Event {
        Event::Phase(PhaseEvent {
            index: millisecond,
            time_ns: millisecond * 1_000_000,
            phase,
        })
    }

    #[test]
    fn measures_only_the_main_phase() {
        let healed = Event::Fault(FaultEvent {
            index: 1_500,
            time_ns: 1_500_000_000,
            fault: 0,
            name: "kill".to_owned(),
            nodes: vec![0],
            step: FaultStep::Healed,
            evidence: String::new(),
        });
        let events = [
            phase(1_000, Phase::Main),
            op(1_100, Kind::Invoke, 1),
            op(1_110, Kind::Ok, 1),
            op(1_200, Kind::Invoke, 1),
            op(1_300, Kind::Fail, 1),
            healed,
            op(1_600, Kind::Invoke, 1),
            op(1_900, Kind::Ok, 1),
            phase(3_000, Phase::Final),
            op(3_100, Kind::Invoke, 1),
            op(3_900, Kind::Ok, 1),
        ];
        let speed = Speed::of(&events).unwrap();
        assert_eq!(speed.operations_per_s, 1.0);
        assert_eq!((speed.median_ms, speed.p99_ms), (300.0, 300.0));
        assert_eq!(speed.recovery_s, 0.4);
        assert_eq!(Speed::of(&events[..2]), None);
    }

    #[test]
    fn ignores_differences_within_noise() {
        let before = Speed {
            operations_per_s: 100.0,
            median_ms: 10.0,
            p99_ms: 100.0,
            recovery_s: 1.0,
        };
        assert_eq!(before.slower_than(&before, 1.5), None);
        let noise = Speed {
            operations_per_s: 70.0,
            median_ms: 25.0,
            p99_ms: 250.0,
            recovery_s: 2.9,
        };
        assert_eq!(noise.slower_than(&before, 1.5), None);
        let slow = Speed {
            operations_per_s: 60.0,
            median_ms: 40.0,
            ..before
        };
        let message = slow.slower_than(&before, 1.5).unwrap();
        assert_eq!(
            message,
            "throughput fell to 60 operations/s from 100; median latency rose to 40 ms from 10 ms"
        );
        assert_eq!(slow.best(before), before);
    }
}
