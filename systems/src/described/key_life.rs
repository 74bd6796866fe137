//! Derives the steps that test a key's life from a store file's `[encryption]` section.

use std::time::Duration;

use async_trait::async_trait;
use keyquake_cluster::NodeSpec;
use keyquake_operator::{InFlight, KekFile, KeyRequests, KeyStep, Maintenance};

use super::maintenance::{FileMaintenance, wipe};
use super::names::NodeKeys;

impl FileMaintenance {
    /// Returns the names of the secrets with which `[after-start]` unlocks a node.
    fn unlock_secrets(&self) -> impl Iterator<Item = &String> {
        let hook = self.file.after_start.iter().flat_map(|task| {
            let ask = task.ask.iter().flat_map(|ask| {
                let words = ask.redis.iter().chain(&ask.command).flatten();
                ask.url.iter().chain(&ask.send).chain(words)
            });
            ask.chain(task.command.iter().flatten())
        });
        let secrets = self.file.encryption.iter().flat_map(|one| &one.secrets);
        secrets.filter(move |name| {
            hook.clone()
                .any(|text| text.contains(&format!("{{{name}}}")))
        })
    }
}

/// Returns another secret of the same length that is still valid hex or base64.
fn falsified(secret: &str) -> String {
    let mut rest = secret.chars();
    let first = if rest.next() == Some('0') { '1' } else { '0' };
    format!("{first}{}", rest.as_str())
}

#[async_trait]
impl KeyRequests for FileMaintenance {
    fn has(&self, step: KeyStep) -> bool {
        let mut section = self.file.encryption.iter();
        match step {
            KeyStep::CrashInFirstStart => self.file.init.is_empty(),
            KeyStep::Enable => {
                self.file.gets_key() && section.any(|one| one.encrypts_existing_data)
            }
            KeyStep::CrashInStart => true,
            KeyStep::WrongKey | KeyStep::NoKey => {
                self.file.gets_key() || self.unlock_secrets().next().is_some()
            }
            KeyStep::CrashInReencryption => self.has_keys() && self.file.reencryption().is_some(),
            KeyStep::DropOldKey => {
                self.file.gets_key() && self.has_keys() && !self.rotates_online()
            }
        }
    }

    fn recovery_bound(&self) -> Duration {
        self.file.recovers_within
    }

    fn with_key(&self, node: &NodeSpec, key: KekFile) -> Result<NodeSpec, String> {
        if !self.file.gets_key() {
            return Ok(node.clone());
        }
        let own = NodeKeys::only(self.keys_of(node).map_or(1, |keys| keys.current));
        let keys = (key != KekFile::Absent).then_some(NodeKeys {
            is_foreign: key != KekFile::Own,
            ..own
        });
        self.relaunched(node, self.program(&node.release)?, keys)
    }

    fn unlock_with(&self, key: KekFile) {
        let defined = self.init_names.get();
        let secrets = self.unlock_secrets().filter_map(|name| {
            let value = match key {
                KekFile::Absent => String::new(),
                _ => falsified(defined.get(name).or(self.file.values.get(name))?),
            };
            Some((name.clone(), value))
        });
        self.false_secrets
            .set((key != KekFile::Own).then(|| secrets.collect()));
    }

    async fn reencrypt(&self, node: &NodeSpec) -> Result<(), String> {
        let has_earlier_key = self.rotates_online()
            || self
                .keys_of(node)
                .is_some_and(|keys| keys.previous.is_some());
        let Some(task) = self.file.reencryption().filter(|_| has_earlier_key) else {
            return Ok(());
        };
        let response = self
            .run_task(task, node, self.names(node)?, &InFlight::default())
            .await;
        response
            .map(drop)
            .map_err(|error| format!("`reencrypt` failed on {}: {error}", node.id))
    }

    fn wipe(&self, node: &NodeSpec) -> Result<(), String> {
        wipe(node)
    }
}
