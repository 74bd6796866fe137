//! Gives the disk audit access to the facts in a store file's `[encryption]` section.

use std::path::Path;
use std::time::Duration;

use async_trait::async_trait;
use keyquake_cluster::NodeSpec;

use super::command;
use super::maintenance::{FileMaintenance, unknown};
use super::names::{COPY, key_text};
use super::text::fill;
use crate::key_inspector::KeyInspector;

#[async_trait]
impl KeyInspector for FileMaintenance {
    fn has_envelopes(&self) -> bool {
        self.file.envelopes().is_some()
    }

    async fn envelopes(
        &self,
        node: &NodeSpec,
        copy: &Path,
        timeout: Duration,
    ) -> Result<String, String> {
        let file = self.file;
        let templates = file.envelopes().ok_or("[encryption] has no `envelopes`")?;
        // The command runs in another directory.
        let copy = std::path::absolute(copy)
            .map_err(|error| format!("failed to resolve {}: {error}", copy.display()))?;
        let mut names = self.names(node)?;
        names.insert(COPY.to_owned(), copy.display().to_string());
        let argv: Result<Vec<_>, _> = templates.iter().map(|arg| fill(arg, &names)).collect();
        command::run(&argv.map_err(unknown)?, file.working_dir(), timeout).await
    }

    fn given_keys(&self, node: &NodeSpec) -> Vec<String> {
        (1..=self.keys_of(node).map_or(0, |keys| keys.current))
            .map(key_text)
            .collect()
    }

    fn secrets(&self) -> Result<Vec<(String, String)>, String> {
        let file = self.file;
        let defined = self.init_names.get();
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
