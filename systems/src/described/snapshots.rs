//! The `[snapshot-every]` section of a store file.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// The settings that apply if a plan has a snapshot interval. `{entries}` is the placeholder for that interval.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct SnapshotSettings {
    /// Arguments that are appended to the command of every node.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub args: Vec<String>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub env: BTreeMap<String, String>,
    /// Overrides for the file's `values`.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub values: BTreeMap<String, String>,
}

impl SnapshotSettings {
    pub(super) fn filled(&self, entries: u64) -> SnapshotSettings {
        let mut filled = self.clone();
        let named = filled.env.values_mut().chain(filled.values.values_mut());
        for text in named.chain(&mut filled.args) {
            *text = text.replace("{entries}", &entries.to_string());
        }
        filled
    }

    /// Rejects settings that cannot take effect. `defaults` are the file's `values`.
    pub(super) fn check(&self, defaults: &BTreeMap<String, String>) -> Result<(), String> {
        if self.filled(1) == *self {
            return Err(
                "the interval is not used; add {entries} to `args`, `env` or `values`".to_owned(),
            );
        }
        match self
            .values
            .keys()
            .find(|name| !defaults.contains_key(*name))
        {
            Some(name) => Err(format!(
                "`{name}` has no default to override; add it to [values]"
            )),
            None => Ok(()),
        }
    }
}
