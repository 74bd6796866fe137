//! The client for Vault's KV version 2 secrets engine, which must be mounted at `secret/`.
//!
//! Each register and each list is one secret. A compare-and-set or an append reads the secret, and then writes it with
//! check-and-set on the version that it read.

mod kv;

use std::net::SocketAddr;
use std::sync::Arc;

use async_trait::async_trait;
use elle_rs::history::{Action, Step};
use keyquake_formats::canary::Canary;
use keyquake_workloads::{Capabilities, Client, ClientError, Completion, Connect, Protocol};

use self::kv::{KvEngine, KvError};
use crate::encoding::{self, ValueReader};
use crate::system::own_protocol;

/// The operations that the clients support.
pub(crate) const CAPABILITIES: Capabilities = Capabilities {
    registers: true,
    compare_and_set: true,
    lists: true,
    ..Capabilities::NONE
};

/// The separator of a list's elements. No element contains it.
const SEPARATOR: &str = "<kq-end>";

/// Returns a connector for the nodes at `addresses`. `headers` holds the HTTP headers for each node.
pub(crate) fn connector(
    addresses: Vec<SocketAddr>,
    headers: Vec<Vec<(String, String)>>,
    canary: Canary,
    capabilities: Capabilities,
) -> Arc<dyn Connect> {
    Arc::new(VaultConnector {
        addresses,
        headers,
        canary,
        capabilities,
    })
}

struct VaultConnector {
    addresses: Vec<SocketAddr>,
    headers: Vec<Vec<(String, String)>>,
    canary: Canary,
    capabilities: Capabilities,
}

impl Connect for VaultConnector {
    fn connect(&self, _: Protocol, node: u16) -> Box<dyn Client> {
        let node = usize::from(node);
        Box::new(VaultClient {
            kv: KvEngine::new(self.addresses[node], self.headers[node].clone()),
            canary: self.canary.clone(),
        })
    }

    fn capabilities(&self, protocol: Protocol) -> Capabilities {
        own_protocol(protocol, self.capabilities)
    }
}

struct VaultClient {
    kv: KvEngine,
    canary: Canary,
}

impl VaultClient {
    /// Performs an action, and fills in its results.
    async fn perform(
        &self,
        action: &mut Action,
        reader: &mut ValueReader<'_>,
    ) -> Result<(), KvError> {
        match action {
            Action::Read { key, value } => {
                let secret = self.kv.read(&encoding::register(*key)).await?;
                *value = secret.map(|secret| reader.value(*key, secret.text.as_bytes()));
            }
            Action::Write { key, value } => {
                let text = encoding::text(&self.canary, *key, *value);
                self.kv
                    .write(&encoding::register(*key), &text, None)
                    .await?;
            }
            Action::Cas {
                key,
                expected,
                value,
                swapped,
            } => {
                let path = encoding::register(*key);
                let matching = self
                    .kv
                    .read(&path)
                    .await?
                    .filter(|secret| reader.value(*key, secret.text.as_bytes()) == *expected);
                *swapped = matching.is_some();
                if let Some(secret) = matching {
                    let text = encoding::text(&self.canary, *key, *value);
                    self.kv.write(&path, &text, Some(secret.version)).await?;
                }
            }
            Action::Txn { steps } => match &mut steps[..] {
                [Step::Append { key, value }] => {
                    let path = encoding::list(*key);
                    let secret = self.kv.read(&path).await?.unwrap_or_default();
                    let element = encoding::text(&self.canary, *key, *value);
                    let text = format!("{}{element}{SEPARATOR}", secret.text);
                    self.kv.write(&path, &text, Some(secret.version)).await?;
                }
                [Step::Read { key, list }] => {
                    let secret = self
                        .kv
                        .read(&encoding::list(*key))
                        .await?
                        .unwrap_or_default();
                    let elements = secret.text.split_terminator(SEPARATOR);
                    *list = Some(
                        elements
                            .map(|text| reader.value(*key, text.as_bytes()))
                            .collect(),
                    );
                }
                _ => return Err(KvError::Definite(ClientError::unsupported())),
            },
            Action::Swap { .. } => return Err(KvError::Definite(ClientError::unsupported())),
        }
        Ok(())
    }
}

#[async_trait]
impl Client for VaultClient {
    async fn invoke(&mut self, action: &Action) -> Completion {
        let mut action = action.clone();
        let mut reader = ValueReader::new(&self.canary);
        match self.perform(&mut action, &mut reader).await {
            Ok(()) => reader.completion(action),
            Err(KvError::Definite(error)) => Completion::Fail(error),
            Err(KvError::Indeterminate(error)) => Completion::Info(error),
        }
    }
}
