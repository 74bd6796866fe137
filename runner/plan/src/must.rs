//! `[must]`: the expected outcome of a plan that was saved to reproduce a bug. The plan must reproduce the bug on some
//! releases, and its runs must be valid from the fixed release onwards.

use std::cmp::Ordering;

use serde::{Deserialize, Serialize};

use super::version::{self, compare};

/// The expected outcome of a plan. `keyquake replay` checks it, but `keyquake run` doesn't.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub struct Must {
    /// The ID of the finding, such as `F-3k9q`.
    pub show: String,
    /// A description of the finding, for readers of the file.
    #[serde(default)]
    pub what: String,
    /// The releases, commits or digests that must reproduce the finding.
    #[serde(default)]
    pub on: Vec<String>,
    /// The first release on which every run must be valid. A commit stands for every build that `on` does not list.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub valid_from: Option<String>,
    /// How often the plan reproduced the finding on a release that has the bug.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub frequency: Option<Frequency>,
}

/// How many trials of a plan reproduced its finding.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, try_from = "FrequencyText")]
pub struct Frequency {
    shown: u32,
    trials: u32,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct FrequencyText {
    shown: u32,
    trials: u32,
}

impl TryFrom<FrequencyText> for Frequency {
    type Error = String;

    fn try_from(FrequencyText { shown, trials }: FrequencyText) -> Result<Frequency, String> {
        Frequency::new(shown, trials).ok_or_else(|| {
            format!(
                "invalid `frequency` ({shown} of {trials} trials): `trials` must be at least 1, and `shown` must \
                 not exceed it"
            )
        })
    }
}

impl Frequency {
    /// Returns `None` if there are no trials, or if `shown` exceeds `trials`.
    pub fn new(shown: u32, trials: u32) -> Option<Frequency> {
        (trials > 0 && shown <= trials).then_some(Frequency { shown, trials })
    }

    /// Returns the number of trials that reproduced the finding.
    pub fn shown(self) -> u32 {
        self.shown
    }

    /// Returns the total number of trials.
    pub fn trials(self) -> u32 {
        self.trials
    }
}

/// The expected outcome on one release.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Expected {
    /// At least one trial reproduces the finding.
    Shows,
    /// Every trial is valid.
    Valid,
    /// The plan has no expectation for this release.
    Anything,
}

impl Must {
    /// Returns the expected outcome on this release.
    ///
    /// # Errors
    /// The release can't be compared with `valid-from`.
    pub fn of(&self, release: &str) -> anyhow::Result<Expected> {
        let names = [release, crate::version::split_build(release).0];
        let is_named = |one: &String| names.iter().any(|name| one.eq_ignore_ascii_case(name));
        if self.on.iter().any(is_named) {
            return Ok(Expected::Shows);
        }
        let Some(fixed_in) = &self.valid_from else {
            return Ok(Expected::Anything);
        };
        Ok(match compare(release, fixed_in)? {
            Ordering::Less => Expected::Anything,
            Ordering::Equal | Ordering::Greater => Expected::Valid,
        })
    }

    /// Replaces commits and digests with `release`, for a build that has these `names` and runs as that release.
    #[doc(hidden)]
    pub fn resolve(&mut self, release: &str, names: &[String]) {
        let is_own = |one: &String| {
            names.iter().any(|name| {
                name == one
                    || is_hash(one)
                        && is_hash(name)
                        && (name.starts_with(one) || one.starts_with(name))
            })
        };
        if self.on.iter().any(is_own) {
            self.on.push(release.to_owned());
        }
        if self.valid_from.as_deref().is_some_and(is_hash) {
            self.valid_from = Some(release.to_owned());
        }
    }

    /// Rejects a `valid-from` that can't be compared with any other release, or that must also show the finding.
    ///
    /// # Errors
    /// The name is no version, stage, date or commit, or `on` lists it.
    pub fn check(&self) -> anyhow::Result<()> {
        let Some(fixed) = &self.valid_from else {
            return Ok(());
        };
        anyhow::ensure!(
            !self.on.iter().any(|one| one.eq_ignore_ascii_case(fixed)),
            "`{fixed}` cannot both show the finding and be valid; if both builds run as that release, name them by \
             their commits"
        );
        if is_hash(fixed) {
            return Ok(());
        }
        version::check(fixed)
    }
}

/// Returns whether a name is a commit or a digest, which may be abbreviated.
fn is_hash(name: &str) -> bool {
    let is_commit = name.len() >= 7
        && name.chars().all(|ch| ch.is_ascii_hexdigit())
        && name.chars().any(|ch| ch.is_ascii_alphabetic());
    is_commit || name.starts_with("sha256:")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn expects_bug_on_listed_releases_and_not_after_the_fix() {
        let must = Must {
            show: "F-3k9q".to_owned(),
            what: String::new(),
            on: vec!["6d".to_owned()],
            valid_from: Some("6f".to_owned()),
            frequency: None,
        };
        let expected = ["6c", "6D", "6e", "6f", "head"].map(|release| must.of(release).unwrap());
        let (shows, valid, anything) = (Expected::Shows, Expected::Valid, Expected::Anything);
        assert_eq!(expected, [anything, shows, anything, valid, valid]);
    }
    #[test]
    fn fix_applies_to_later_versions_but_not_to_unordered_names() {
        let must = Must {
            show: "F-3k9q".to_owned(),
            what: String::new(),
            on: vec!["main".to_owned()],
            valid_from: Some("v1.9".to_owned()),
            frequency: Frequency::new(3, 10),
        };
        assert_eq!(must.of("v1.10").unwrap(), Expected::Valid);
        assert_eq!(must.of("1.9.0-rc1").unwrap(), Expected::Anything);
        assert_eq!(must.of("main").unwrap(), Expected::Shows);
        assert!(must.of("unnamed").is_err() && must.check().is_ok());
        let text = toml::to_string(&must).unwrap();
        assert_eq!(toml::from_str::<Must>(&text).unwrap(), must);
        let more = text.replace("shown = 3", "shown = 11");
        let error = toml::from_str::<Must>(&more).unwrap_err().to_string();
        assert!(error.contains("11 of 10 trials"), "{error}");
    }

    #[test]
    fn commits_tell_builds_of_one_release_apart() {
        let pinned = |on: &str, valid_from: &str| Must {
            show: "F-3k9q".to_owned(),
            what: String::new(),
            on: vec![on.to_owned()],
            valid_from: Some(valid_from.to_owned()),
            frequency: None,
        };
        let expected = ["1b8cafce0123", "76409d940abc"].map(|commit| {
            let mut must = pinned("1b8cafc", "76409d9");
            must.check().unwrap();
            must.resolve("6f", &[commit.to_owned()]);
            must.of("6f").unwrap()
        });
        assert_eq!(expected, [Expected::Shows, Expected::Valid]);
        assert!(pinned("6f", "6f").check().is_err());
    }
}
