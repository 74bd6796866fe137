//! Parses and generates the fields of a `clock` entry.

use std::time::Duration;

use keyquake_cluster::ClockChange;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer};
use toml::{Table, Value};

use crate::kind::Field;
use crate::rng::SeededRng;
use crate::seconds::Seconds;
use crate::target::Target;

pub(super) const FIELDS: [Field; 6] = [
    Field::of::<SignedSeconds>("offset"),
    Field::of::<SignedSeconds>("jump"),
    Field::of::<SignedSeconds>("swing"),
    Field::of::<Seconds>("every"),
    Field::of::<Percent>("drift"),
    Field::of::<Percent>("monotonic-drift"),
];

/// The default interval of `jump` and `swing`.
const EVERY: Duration = Duration::from_secs(1);

#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
struct Details {
    offset: Option<SignedSeconds>,
    jump: Option<SignedSeconds>,
    swing: Option<SignedSeconds>,
    every: Option<Seconds>,
    drift: Option<Percent>,
    monotonic_drift: Option<Percent>,
}

/// A signed duration in nanoseconds: `"2s"`, `"-30s"`.
#[derive(Clone, Copy)]
struct SignedSeconds(i64);

/// A fraction of the elapsed time: `"5%"`, `"-50%"`.
#[derive(Clone, Copy)]
struct Percent(f64);

impl<'de> Deserialize<'de> for SignedSeconds {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = String::deserialize(deserializer)?;
        let (sign, time) = match text.strip_prefix('-') {
            Some(time) => (-1, time),
            None => (1, text.strip_prefix('+').unwrap_or(&text)),
        };
        let wrong = || {
            D::Error::custom(format!(
                "`{text}` is not a duration; write \"2.5s\" or \"-30s\""
            ))
        };
        let time = humantime::parse_duration(time).map_err(|_| wrong())?;
        let nanoseconds = i64::try_from(time.as_nanos()).map_err(|_| wrong())?;
        match nanoseconds {
            0 => Err(D::Error::custom("a clock change must not be zero")),
            _ => Ok(SignedSeconds(sign * nanoseconds)),
        }
    }
}

impl<'de> Deserialize<'de> for Percent {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = String::deserialize(deserializer)?;
        let number = text
            .strip_suffix('%')
            .and_then(|number| number.trim().parse::<f64>().ok());
        match number {
            Some(number) if (-90.0..=100.0).contains(&number) && number != 0.0 => {
                Ok(Percent(number / 100.0))
            }
            _ => Err(D::Error::custom(format!(
                "invalid drift `{text}`; write a non-zero percentage from -90% to 100%, such as \"5%\" or \"-50%\""
            ))),
        }
    }
}

/// Parses the fields of a plan entry.
pub(super) fn read(details: &Table) -> Result<ClockChange, String> {
    let read = details.clone().try_into::<Details>();
    let details = read.map_err(|error| error.message().to_owned())?;
    let leaps = details.jump.or(details.swing).is_some();
    if details.every.is_some() && !leaps {
        return Err("`every` requires `jump` or `swing`".to_owned());
    }
    let every = details.every.map_or(EVERY, |Seconds(every)| every);
    if every.is_zero() {
        return Err("`every` must be greater than zero".to_owned());
    }
    let time = |field: Option<SignedSeconds>| field.map_or(0, |SignedSeconds(time)| time);
    let part = |field: Option<Percent>| field.map_or(0.0, |Percent(part)| part);
    let change = ClockChange {
        offset: time(details.offset),
        jump: time(details.jump),
        swing: time(details.swing),
        every: if leaps { every } else { Duration::ZERO },
        drift: part(details.drift),
        monotonic_drift: part(details.monotonic_drift),
    };
    if change == ClockChange::default() {
        Err("`clock` needs an `offset`, `jump`, `swing`, `drift` or `monotonic-drift`".to_owned())
    } else {
        Ok(change)
    }
}

/// Formats the fields as they are written in a plan: `offset -30s`.
pub(super) fn describe(details: &Table) -> Result<String, String> {
    read(details)?;
    let field = |field: &Field| {
        let value = details.get(field.name)?.as_str()?;
        Some(format!("{} {value}", field.name))
    };
    Ok(Vec::from_iter(FIELDS.iter().filter_map(field)).join(", "))
}

/// Generates one kind of clock change. The values range from fractions of a second to minutes, like the leases,
/// timeouts and TTLs of stores.
pub(super) fn generate(rng: &mut SeededRng, _: &Target) -> Table {
    const TIMES: [&str; 6] = ["200ms", "500ms", "1s", "3s", "30s", "10m"];
    const DRIFTS: [&str; 4] = ["1%", "10%", "30%", "50%"];
    let (name, values) = match rng.below(6) {
        0 | 1 => ("offset", &TIMES[..]),
        2 => ("jump", &TIMES[..4]),
        3 => ("swing", &TIMES[..4]),
        4 => ("drift", &DRIFTS[..]),
        _ => ("monotonic-drift", &DRIFTS[..]),
    };
    let sign = ["", "-"][rng.below(2) as usize];
    let value = values[rng.below(values.len() as u64) as usize];
    Table::from_iter([(name.to_owned(), Value::from(format!("{sign}{value}")))])
}

#[cfg(test)]
mod tests {
    use super::*;

    fn described(entry: &str) -> Result<String, String> {
        describe(&entry.parse().unwrap())
    }

    #[test]
    fn parses_and_validates_clock_changes() {
        let all = "offset = '-30s'\nswing = '+200ms'\nevery = '2s'\ndrift = '5%'\nmonotonic-drift = '-50%'";
        let change = read(&all.parse().unwrap()).unwrap();
        let expected = ClockChange {
            offset: -30_000_000_000,
            jump: 0,
            swing: 200_000_000,
            every: Duration::from_secs(2),
            drift: 0.05,
            monotonic_drift: -0.5,
        };
        assert_eq!(change, expected);
        let expected_text = "offset -30s, swing +200ms, every 2s, drift 5%, monotonic-drift -50%";
        assert_eq!(described(all).unwrap(), expected_text);
        for (wrong, why) in [
            ("", "needs an `offset`"),
            ("every = '1s'\noffset = '1s'", "requires `jump`"),
            ("every = '0s'\njump = '1s'", "must be greater than zero"),
            ("offset = '0s'", "must not be zero"),
            ("offset = 'soon'", "`soon` is not a duration"),
            ("monotonic-drift = '-100%'", "from -90% to 100%"),
            ("drift = '5'", "invalid drift `5`"),
        ] {
            let error = described(wrong).unwrap_err();
            assert!(error.contains(why), "{wrong}: {error}");
        }
    }

    #[test]
    fn generated_changes_are_valid() {
        let generated: std::collections::BTreeSet<_> = (0..2_000)
            .map(|seed| {
                describe(&generate(
                    &mut SeededRng::new([0; 32], seed),
                    &Target::Leader,
                ))
                .unwrap()
            })
            .collect();
        // There are six offsets, four jumps, four swings, and four drifts for each of the two clocks, and every value
        // can be positive or negative.
        assert_eq!(generated.len(), 2 * (6 + 4 + 4 + 4 + 4), "{generated:?}");
    }
}
