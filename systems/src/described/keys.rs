//! Gives the disk audit access to the facts in a store file's `[encryption]` section.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use keyquake_cluster::NodeSpec;
use keyquake_operator::Maintenance;

use super::command;
use super::maintenance::{FileMaintenance, unknown};
use super::names::key_text;
use super::text::fill;

/// The placeholder for the directory that the `envelopes` command reads.
pub(super) const COPY: &str = "copy";

/// Queries the key versions and lists the ciphertexts of a store that a store file describes.
#[derive(Clone)]
pub struct KeyInspector(pub(super) Arc<FileMaintenance>);

impl KeyInspector {
    pub fn has_active_key(&self) -> bool {
        self.0.has_active_key()
    }

    pub fn has_envelopes(&self) -> bool {
        self.0.file.envelopes().is_some()
    }

    /// Queries a node once for the version of its active key.
    pub async fn active_key(&self, node: &NodeSpec) -> Result<u32, String> {
        self.0.active_key(node).await
    }

    /// Runs the `envelopes` command on a copy of a node's data directory, and returns its output.
    pub async fn envelopes(
        &self,
        node: &NodeSpec,
        copy: &Path,
        timeout: Duration,
    ) -> Result<String, String> {
        let file = self.0.file;
        let templates = file.envelopes().ok_or("[encryption] has no `envelopes`")?;
        // The command runs in another directory.
        let copy = std::path::absolute(copy)
            .map_err(|error| format!("failed to resolve {}: {error}", copy.display()))?;
        let mut names = self.0.names(node)?;
        names.insert(COPY.to_owned(), copy.display().to_string());
        let argv: Result<Vec<_>, _> = templates.iter().map(|arg| fill(arg, &names)).collect();
        command::run(&argv.map_err(unknown)?, file.working_dir(), timeout).await
    }

    /// Returns every key that keyquake has given to a node, up to the one in this spec.
    pub fn given_keys(&self, node: &NodeSpec) -> Vec<String> {
        (1..=self.0.key_of(node).unwrap_or(0))
            .map(key_text)
            .collect()
    }

    /// Returns the name and value of each placeholder that `secrets` lists.
    pub fn secrets(&self) -> Result<Vec<(String, String)>, String> {
        let file = self.0.file;
        let defined = self.0.init_names.get();
        file.encryption
            .iter()
            .flat_map(|encryption| &encryption.secrets)
            .map(|name| match defined.get(name).or(file.values.get(name)) {
                Some(value) => Ok((name.clone(), value.clone())),
                None => Err(format!("[[init]] has not defined the secret {{{name}}}")),
            })
            .collect()
    }
}
