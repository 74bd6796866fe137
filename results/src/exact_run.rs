//! The data needed to reproduce a run in an emulated VM byte for byte.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExactRun {
    /// The seed of the VM, which is independent of the plan's seed.
    pub seed: ExactSeed,
    /// Identifies the kernel, binaries and libraries in the VM. The same seed produces a different run in a different
    /// VM.
    pub machine: String,
    /// The digest of the run's entire output, computed before the run was checked.
    pub digest: String,
}

/// The seed of an emulated VM: `17`, or `17@2.8s:5`, which switches to seed 5 at 2.8 seconds into the run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct ExactSeed {
    pub first: u64,
    /// The time at which the seed changes, and the new seed.
    pub then: Option<(Duration, u64)>,
}

impl From<u64> for ExactSeed {
    fn from(first: u64) -> ExactSeed {
        ExactSeed { first, then: None }
    }
}

impl fmt::Display for ExactSeed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.first)?;
        match self.then {
            Some((at, seed)) => write!(f, "@{}s:{seed}", at.as_secs_f64()),
            None => Ok(()),
        }
    }
}

impl FromStr for ExactSeed {
    type Err = String;

    fn from_str(text: &str) -> Result<ExactSeed, String> {
        let read = || {
            let Some((first, then)) = text.split_once('@') else {
                return Some(ExactSeed::from(text.parse::<u64>().ok()?));
            };
            let (at, seed) = then.split_once("s:")?;
            let at = Duration::try_from_secs_f64(at.parse().ok()?).ok()?;
            Some(ExactSeed {
                first: first.parse().ok()?,
                then: Some((at, seed.parse().ok()?)),
            })
        };
        read().ok_or_else(|| {
            format!("{text} is not a valid seed for an exact run; expected a form such as 17 or 17@2.8s:5")
        })
    }
}

impl TryFrom<String> for ExactSeed {
    type Error = String;

    fn try_from(text: String) -> Result<ExactSeed, String> {
        text.parse()
    }
}

impl From<ExactSeed> for String {
    fn from(seed: ExactSeed) -> String {
        seed.to_string()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn seed_round_trips() {
        for text in ["17", "17@2.8s:5", "0@0.01s:18446744073709551615"] {
            let seed: ExactSeed = text.parse().unwrap();
            assert_eq!(seed.to_string(), text);
        }
        for wrong in ["", "x", "-1", "17@", "17@2.8:5", "17@-1s:5", "17@2s:"] {
            let error = wrong.parse::<ExactSeed>().unwrap_err();
            assert!(error.contains("is not a valid seed"), "{error}");
        }
    }
}
