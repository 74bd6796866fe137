//! A shard, which is one of the parts into which the trials of a job are split.

use std::fmt;
use std::str::FromStr;

use anyhow::{Context, ensure};
use keyquake_findings::stable_hash;
use serde::{Deserialize, Serialize};

/// A shard, written as `3/20` for the third of 20.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Shard {
    /// The shard's number, from 1 to `total`.
    number: u32,
    total: u32,
}

impl Shard {
    /// The single shard that has all trials.
    pub const UNSHARDED: Shard = Shard {
        number: 1,
        total: 1,
    };

    /// Creates a shard. Number 0 is an alias for the last shard, so that 0-based and 1-based numbering both cover all
    /// `total` shards.
    ///
    /// # Errors
    /// If there is no such shard.
    pub fn new(number: u32, total: u32) -> anyhow::Result<Shard> {
        ensure!(
            total > 0,
            "the number of shards must be at least 1, as in 1/1"
        );
        ensure!(
            number <= total,
            "{number} is more than the number of shards ({total}); expected a shard number from 0 to {total}"
        );
        let number = if number == 0 { total } else { number };
        Ok(Shard { number, total })
    }

    pub fn number(self) -> u32 {
        self.number
    }

    pub fn total(self) -> u32 {
        self.total
    }

    pub fn is_unsharded(self) -> bool {
        self.total == 1
    }

    /// Derives this shard's RNG seed from the job's seed.
    pub fn seed(self, of_job: u64) -> u64 {
        if self.is_unsharded() {
            of_job
        } else {
            stable_hash(format!("{of_job} {self}").as_bytes())
        }
    }

    /// Returns whether an item with this hash is assigned to this shard. Each item is assigned to exactly one shard.
    pub fn owns(self, hash: u64) -> bool {
        hash % u64::from(self.total) == u64::from(self.number - 1)
    }
}

impl FromStr for Shard {
    type Err = anyhow::Error;

    fn from_str(text: &str) -> anyhow::Result<Shard> {
        let numbers = text.split_once('/').and_then(|(number, total)| {
            Some((number.trim().parse().ok()?, total.trim().parse().ok()?))
        });
        let (number, total) =
            numbers.context("expected K/N, such as 3/20 for the third of 20 shards")?;
        Shard::new(number, total)
    }
}

impl fmt::Display for Shard {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.number, self.total)
    }
}

impl From<Shard> for String {
    fn from(shard: Shard) -> String {
        shard.to_string()
    }
}

impl TryFrom<String> for Shard {
    type Error = anyhow::Error;

    fn try_from(text: String) -> anyhow::Result<Shard> {
        text.parse()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn zero_and_one_based_numbers_cover_all_shards() {
        let all = |numbers: std::ops::Range<u32>| -> BTreeSet<Shard> {
            let shards = numbers.map(|number| format!("{number}/20").parse().unwrap());
            shards.collect()
        };
        assert_eq!(all(0..20).len(), 20);
        assert_eq!(all(0..20), all(1..21));
        for hash in 0..100 {
            let owners = all(1..21).into_iter().filter(|shard| shard.owns(hash));
            assert_eq!(owners.count(), 1);
        }
    }

    #[test]
    fn rejects_invalid_shards() {
        for (text, why) in [
            ("21/20", "more than the number of shards"),
            ("0/0", "must be at least 1"),
            ("3", "expected K/N"),
            ("-1/20", "expected K/N"),
            ("a/b", "expected K/N"),
        ] {
            let error = text.parse::<Shard>().unwrap_err().to_string();
            assert!(error.contains(why), "{text}: {error}");
        }
    }
}
