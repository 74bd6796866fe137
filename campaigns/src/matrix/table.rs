//! The table that maps each seeded bug to the plans that must detect it (`docs/matrix.toml`).

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use anyhow::{Context, bail, ensure};
use keyquake_node::bugs;
use keyquake_systems::{text_file, toml_text};
use serde::Deserialize;

const FORMAT: u32 = 1;

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Table {
    pub format: u32,
    /// All seeded bugs, by name.
    pub bugs: BTreeMap<String, Entry>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub struct Entry {
    /// The invariant that must report the bug.
    pub breaks: String,
    /// The plans that must detect the bug, relative to the table's directory.
    #[serde(default)]
    pub plans: Vec<PathBuf>,
    /// The reason why no plan can trigger the bug.
    pub unreachable: Option<String>,
    /// Another seeded bug that represents the same defect.
    pub same_as: Option<String>,
}

impl Table {
    /// Reads a table. Fails if it does not match the catalogue of bugs.
    pub fn read(path: &Path) -> anyhow::Result<Table> {
        let text = text_file::read(path).with_context(|| {
            format!(
                "failed to read the table {}; specify it with --table, or run this in the directory that contains \
                 docs/",
                path.display()
            )
        })?;
        Table::parse(&text).with_context(|| format!("invalid table {}", path.display()))
    }

    fn parse(text: &str) -> anyhow::Result<Table> {
        let table: Table = toml_text::parse(text)?;
        ensure!(
            table.format <= FORMAT,
            "unsupported format {} (this version of keyquake supports up to {FORMAT})",
            table.format
        );
        for info in bugs::catalogue() {
            let Some(entry) = table.bugs.get(info.name) else {
                bail!("there is no entry for {} from the bug catalogue", info.name);
            };
            ensure!(
                entry.breaks == info.breaks,
                "{} violates {} according to the bug catalogue, but {} according to the table",
                info.name,
                info.breaks,
                entry.breaks
            );
            ensure!(
                entry.plans.is_empty() == entry.unreachable.is_some(),
                "{} needs either `plans` or `unreachable` (the reason why no plan detects it)",
                info.name
            );
        }
        let same = table
            .bugs
            .values()
            .filter_map(|entry| entry.same_as.as_ref());
        for name in table.bugs.keys().chain(same) {
            ensure!(
                bugs::catalogue().iter().any(|info| info.name == *name),
                "there is no bug {name}; run `keyquake bugs` to list the seeded bugs"
            );
        }
        Ok(table)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a table with one plan for each bug, with `from` replaced by `to` in its text.
    fn text(from: &str, to: &str) -> String {
        let entries = bugs::catalogue().iter().map(|info| {
            let (name, breaks) = (info.name, info.breaks);
            format!("{name} = {{ breaks = \"{breaks}\", plans = [\"a.toml\"] }}\n")
        });
        let text: String = entries.collect();
        format!("format = 1\n[bugs]\n{text}").replacen(from, to, 1)
    }

    #[test]
    fn table_must_match_the_catalogue() {
        assert!(Table::parse(&text("", "")).is_ok());
        let parsed = |from, to| Table::parse(&text(from, to)).unwrap_err().to_string();
        assert!(parsed("format = 1", "format = 2").contains("format 2"));
        assert!(parsed("stale-read", "stale-reads").contains("no entry for stale-read"));
        let other = parsed("breaks = \"LIN\"", "breaks = \"DUR\"");
        assert!(other.contains("LIN according to the bug"), "{other}");
        let none = parsed("plans = [\"a.toml\"]", "plans = []");
        assert!(none.contains("needs either `plans` or"), "{none}");
        let two = parsed("plans = ", "unreachable = \"so\", plans = ");
        assert!(two.contains("needs either `plans` or"), "{two}");
    }
}
