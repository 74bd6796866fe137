//! One of the parts that the trials of a job are split into.

use std::fmt;
use std::str::FromStr;

use anyhow::{Context, ensure};
use keyquake_findings::stable_hash;
use serde::{Deserialize, Serialize};

/// `3/20`: the third of 20.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Shard {
    /// From 1 to `total`.
    number: u32,
    total: u32,
}

impl Shard {
    /// All trials.
    pub const WHOLE: Shard = Shard {
        number: 1,
        total: 1,
    };

    /// Number 0 is the same shard as the last one: numbers that begin at 0 and those that begin at 1 both give `total`
    /// shards.
    ///
    /// # Errors
    /// When there is no such shard.
    pub fn new(number: u32, total: u32) -> anyhow::Result<Shard> {
        ensure!(total > 0, "there are no shards of 0: the first one is 1/1");
        ensure!(
            number <= total,
            "{number} is more than the number of shards, {total}: they are counted from 1 to {total}, or from 0"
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

    pub fn is_whole(self) -> bool {
        self.total == 1
    }

    /// The seed of this shard's random choices, where the job has this one.
    pub fn seed(self, of_job: u64) -> u64 {
        match self.is_whole() {
            true => of_job,
            false => stable_hash(format!("{of_job} {self}").as_bytes()),
        }
    }

    /// Whether a thing with this hash is left to this shard: each is left to one of them.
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
        let (number, total) = numbers.context("write 3/20 for the third of 20 shards")?;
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
    fn numbers_from_0_and_from_1_both_name_every_shard() {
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
    fn a_shard_that_does_not_exist_is_refused_in_words() {
        for (text, why) in [
            ("21/20", "more than the number of shards"),
            ("0/0", "no shards of 0"),
            ("3", "write 3/20"),
            ("-1/20", "write 3/20"),
            ("a/b", "write 3/20"),
        ] {
            let error = text.parse::<Shard>().unwrap_err().to_string();
            assert!(error.contains(why), "{text}: {error}");
        }
    }
}
