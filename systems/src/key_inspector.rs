//! Access to the keys and ciphertexts of a store that has its own encryption format.

use std::path::Path;
use std::time::Duration;

use async_trait::async_trait;
use keyquake_cluster::NodeSpec;
use keyquake_operator::Maintenance;

#[async_trait]
pub trait KeyInspector: Maintenance {
    fn has_envelopes(&self) -> bool;

    /// Runs the `envelopes` command on a copy of a node's data directory, and returns its output.
    async fn envelopes(
        &self,
        node: &NodeSpec,
        copy: &Path,
        timeout: Duration,
    ) -> Result<String, String>;

    /// Returns every key that keyquake has given to a node, up to the one in this spec.
    fn given_keys(&self, node: &NodeSpec) -> Vec<String>;

    /// Returns the name and value of each placeholder that `secrets` lists.
    fn secrets(&self) -> Result<Vec<(String, String)>, String>;
}
