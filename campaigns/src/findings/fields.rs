//! Reads the finding IDs and dates that users write in files.

use std::collections::BTreeSet;
use std::fmt::Display;
use std::sync::{Mutex, PoisonError};

use jiff::civil::Date;
use keyquake_trials::progress::warn;
use serde::de::Error;
use serde::{Deserialize, Deserializer};
use toml::Value;

/// Warns if no finding can have this ID. It is not an error, because released versions accepted such files.
pub fn warn_if_malformed(id: &str, file: impl Display) {
    // A campaign rereads its known findings after each trial.
    static WARNED: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());
    let mut warned = WARNED.lock().unwrap_or_else(PoisonError::into_inner);
    if !is_id(id) && warned.insert(id.to_owned()) {
        warn(format_args!(
            "`{id}` in {file} is not a finding ID such as `F-3k9q`; copy the ID from `keyquake findings`"
        ));
    }
}

fn is_id(text: &str) -> bool {
    // IDs use Crockford's base 32.
    let is_digit = |ch: char| matches!(ch, '0'..='9' | 'a'..='z') && !"ilou".contains(ch);
    text.strip_prefix("F-")
        .is_some_and(|hash| hash.len() == 4 && hash.chars().all(is_digit))
}

/// Deserializes a TOML date, or a date in a string. A time of day is ignored.
pub fn date<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Date>, D::Error> {
    let text = match Value::deserialize(deserializer)? {
        Value::String(text) => Some(text),
        Value::Datetime(time) => time.date.map(|date| date.to_string()),
        _ => None,
    };
    match text.map(|text| text.parse()) {
        Some(Ok(date)) => Ok(Some(date)),
        _ => Err(D::Error::custom(
            "expected a valid date as YEAR-MONTH-DAY, such as 2027-03-01",
        )),
    }
}

#[cfg(test)]
mod tests {
    use keyquake_findings::Signature;

    use super::*;

    #[test]
    fn every_generated_id_is_well_formed() {
        for number in 0..200 {
            let id = Signature::new(number.to_string()).id();
            assert!(is_id(&id), "{id}");
        }
    }
}
