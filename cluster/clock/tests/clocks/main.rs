//! Tests that change the clocks of real processes.
#![cfg(target_arch = "x86_64")]

mod binaries;

use std::thread::sleep;
use std::time::Duration;

use process_clock::{ClockChange, ClockError, change, check_possible, readings, restore};

use binaries::{Reader, read, usual};

const SECOND: i64 = 1_000_000_000;
const SHORT_PAUSE: Duration = Duration::from_millis(40);

#[test]
fn wall_clock_offset_applies_until_restored() {
    check_possible().unwrap();
    let apart = read(0) - read(1);
    for name in usual() {
        let mut reader = Reader::start(name);
        reader.query().assert_ahead(0, 0);
        let original = reader.functions();
        assert_eq!(readings(reader.process()).unwrap(), None);
        for offset in [-30 * SECOND, 86_400 * SECOND, 1, 0] {
            let wanted = ClockChange {
                offset,
                ..ClockChange::default()
            };
            change(reader.process(), &wanted, Duration::ZERO).unwrap();
            let reading = reader.query();
            reading.assert_ahead(offset, offset);
            assert_eq!(reading.errors, 0, "{name}");
            let seen = readings(reader.process()).unwrap().unwrap();
            assert!(seen.wall.times > 0, "{name}: {seen:?}");
            assert_eq!(
                (seen.wall.ahead, seen.monotonic.ahead),
                (offset, 0),
                "{name}"
            );
        }
        assert_ne!(reader.functions(), original);
        assert_eq!(restore(reader.process()).unwrap(), Duration::ZERO);
        assert!(
            reader.functions() == original,
            "the vDSO of {name} is still patched"
        );
        let reading = reader.query();
        reading.assert_ahead(0, 0);
        assert_eq!(reading.errors, 0, "{name}");
    }
    let moved = (read(0) - read(1) - apart).abs();
    assert!(moved < SECOND / 10, "the host's clock moved by {moved} ns");
}

#[test]
fn wall_clock_drifts_jumps_and_swings() {
    let mut reader = Reader::start("dynamic");
    let process = reader.process();
    let drift = ClockChange {
        drift: -0.5,
        ..ClockChange::default()
    };
    // Backdate the change by ten seconds.
    let started = read(1) - 10 * SECOND;
    change(process, &drift, Duration::from_secs(10)).unwrap();
    let changed = read(1) - 10 * SECOND;
    let reading = reader.query();
    let [before, after] = reading.monotonic_between;
    reading.assert_ahead(-(after - started) / 2 - 1, -(before - changed) / 2);

    // Check the first three periods. The swing is negative in the second period.
    let leaps = ClockChange {
        jump: 5 * SECOND,
        swing: SECOND,
        every: Duration::from_secs(1000),
        ..ClockChange::default()
    };
    for (age, ahead) in [(0, 6), (1000, 9), (2000, 16)] {
        change(process, &leaps, Duration::from_secs(age)).unwrap();
        reader.query().assert_ahead(ahead * SECOND, ahead * SECOND);
    }
    assert_eq!(reader.query().errors, 0);
}

#[test]
fn monotonic_clock_drifts_but_never_goes_backwards() {
    let binaries = usual();
    let last = binaries[binaries.len() - 1];
    for (name, drift) in [("static", -0.5), ("static", 0.5), (last, 0.5)] {
        let mut reader = Reader::start(name);
        let process = reader.process();
        let wanted = ClockChange {
            monotonic_drift: drift,
            ..ClockChange::default()
        };
        change(process, &wanted, Duration::ZERO).unwrap();
        let mut last = reader.query();
        for _ in 0..3 {
            sleep(SHORT_PAUSE);
            let now = reader.query();
            let shortest = now.monotonic_between[0] - last.monotonic_between[1];
            let longest = now.monotonic_between[1] - last.monotonic_between[0];
            let [least, most] =
                [shortest, longest].map(|time| (time as f64 * (1.0 + drift)) as i64);
            let passed = now.monotonic - last.monotonic;
            assert!(
                (least - 1..=most + 1).contains(&passed),
                "{passed} is not in {least}..{most}"
            );
            now.assert_ahead(0, 0);
            last = now;
        }
        // A monotonic clock that is ahead cannot jump back, so it is slowed down until the host's clock catches up.
        let left = restore(process).unwrap();
        assert_eq!(left.is_zero(), drift < 0.0);
        while !restore(process).unwrap().is_zero() {
            sleep(SHORT_PAUSE);
        }
        assert_eq!(readings(process).unwrap(), None);
        let now = reader.query();
        let [before, after] = now.monotonic_between;
        assert!((before..=after).contains(&now.monotonic), "{now:?}");
        assert_eq!(now.errors, 0, "the monotonic clock went backwards");
    }
}

#[test]
fn repeated_changes_are_safe_with_threads_and_signals() {
    let mut reader = Reader::start("dynamic");
    assert_eq!(reader.query().errors, 0);
    let (process, original) = (reader.process(), reader.functions());
    for round in 0..100 {
        let wanted = ClockChange {
            offset: round * SECOND,
            monotonic_drift: -0.01,
            ..ClockChange::default()
        };
        change(process, &wanted, Duration::ZERO).unwrap();
        reader.query().assert_ahead(round * SECOND, round * SECOND);
        assert_eq!(restore(process).unwrap(), Duration::ZERO);
    }
    assert_eq!(reader.query().errors, 0);
    assert!(reader.functions() == original);
}

#[test]
fn stale_stack_addresses_do_not_block_changes() {
    let mut reader = Reader::start("stale");
    reader.query().assert_ahead(0, 0);
    let wanted = ClockChange {
        offset: SECOND,
        ..ClockChange::default()
    };
    change(reader.process(), &wanted, Duration::ZERO).unwrap();
    reader.query().assert_ahead(SECOND, SECOND);
    assert_eq!(restore(reader.process()).unwrap(), Duration::ZERO);
    reader.query().assert_ahead(0, 0);
}

#[test]
fn detects_raw_system_calls() {
    let mut reader = Reader::start("raw");
    let wanted = ClockChange {
        offset: SECOND,
        ..ClockChange::default()
    };
    change(reader.process(), &wanted, Duration::ZERO).unwrap();
    let reading = reader.query();
    let [before, after] = reading.wall_between;
    assert!((before..=after).contains(&reading.wall[0]), "{reading:?}");
    let seen = readings(reader.process()).unwrap().unwrap();
    assert_eq!((seen.wall.times, seen.monotonic.times), (0, 0));
}

#[test]
fn changing_exited_process_fails() {
    let reader = Reader::start("dynamic");
    let process = reader.process();
    drop(reader);
    let error = change(process, &ClockChange::default(), Duration::ZERO).unwrap_err();
    assert!(matches!(error, ClockError::NotHeld(..)), "{error}");
}
