//! Gives the disk audit access to the facts in a store file's `[encryption]` section.

use std::path::Path;
use std::time::Duration;

use async_trait::async_trait;
use keyquake_cluster::NodeSpec;
use keyquake_operator::Maintenance;

use super::command;
use super::maintenance::{FileMaintenance, unknown};
use super::names::{COPY, key_text};
use super::text::fill;
use crate::key_inspector::KeyInspector;

pub(super) struct FileKeyInspector(pub(super) FileMaintenance);

#[async_trait]
impl KeyInspector for FileKeyInspector {
    fn has_active_key(&self) -> bool {
        self.0.has_active_key()
    }

    fn has_envelopes(&self) -> bool {
        self.0.file.envelopes().is_some()
    }

    async fn active_key(&self, node: &NodeSpec) -> Result<u32, String> {
        self.0.active_key(node).await
    }

    async fn envelopes(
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

    fn given_keys(&self, node: &NodeSpec) -> Vec<String> {
        (1..=self.0.key_of(node).unwrap_or(0))
            .map(key_text)
            .collect()
    }

    fn secrets(&self) -> Result<Vec<(String, String)>, String> {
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
