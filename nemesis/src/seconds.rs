//! Durations in the format that plans use: `"2.5s"`, `"1m 30s"`.

use std::time::Duration;

use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Seconds(pub Duration);

impl Serialize for Seconds {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        // A float would print 1.14 s as 1.1400000000000001, which cannot be parsed again.
        let decimal = format!("{}.{:09}", self.0.as_secs(), self.0.subsec_nanos());
        let trimmed = decimal.trim_end_matches('0').trim_end_matches('.');
        serializer.serialize_str(&format!("{trimmed}s"))
    }
}

impl<'de> Deserialize<'de> for Seconds {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = String::deserialize(deserializer)?;
        humantime::parse_duration(&text)
            .map(Seconds)
            .map_err(|error| {
                D::Error::custom(format!(
                    "`{text}` is not a duration ({error}); write \"2.5s\" or \"1m 30s\""
                ))
            })
    }
}
