//! Suggests known names in place of unknown ones.

use std::fmt::Display;

use anyhow::anyhow;
use keyquake_cluster::FileEvent;
use keyquake_operator::{CATALOGUE, Call};
use keyquake_systems::spelling::{hint, nearest};
use keyquake_systems::toml_text::InvalidToml;

/// Returns the error for an unknown name, with a suggestion if a known name is similar.
pub fn unknown(error: impl Display, input: &str, names: &[&str]) -> anyhow::Error {
    anyhow!("{error}{}", hint(nearest(input, names.iter().copied())))
}

/// Adds a suggestion to a parser error for an unknown field or variant.
pub fn unknown_in_file(error: &toml::de::Error) -> anyhow::Error {
    InvalidToml::new(error, |_| None).into()
}

/// Returns the names to suggest for a misspelled value in a schedule.
pub(crate) fn in_schedules() -> Vec<&'static str> {
    let mut names = CATALOGUE.names();
    names.extend(Call::ALL.map(Call::as_str));
    names.extend(FileEvent::ALL.map(|(_, name)| name));
    // The common targets and outcomes.
    names.extend([
        "leader", "follower", "all", "accepted", "refused", "halts", "serves",
    ]);
    names
}
