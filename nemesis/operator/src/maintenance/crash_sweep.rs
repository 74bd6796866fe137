//! Kills a node at one file operation after another. Each attempt continues from the files that the last one left.

use std::collections::BTreeSet;

use keyquake_cluster::{Cluster, HeldStep, StepPattern};

/// The limit on the crashes. A store may give its temporary files ever new names.
const CRASHES_MAX: usize = 32;

#[derive(Clone, Default)]
pub(super) struct CrashSweep {
    /// The operations at which the node was killed.
    pub crashes: Vec<String>,
    /// The same without their numbers, so that numbered and temporary files count once.
    tried: BTreeSet<String>,
}

impl CrashSweep {
    /// Blocks the node at its next file operation, unless the sweep is over. Call it before the node starts its work.
    pub fn arm(&self, cluster: &Cluster, node: u16) -> Result<Option<HeldStep>, String> {
        let next = StepPattern {
            file: "*".to_owned(),
            event: None,
            before_folder_sync: false,
            number: 1,
        };
        let held = (self.crashes.len() < CRASHES_MAX).then(|| cluster.hold_at(node, next));
        held.transpose().map_err(|error| error.to_string())
    }

    /// Waits for `work`. Returns `None` if the node reaches a new operation first, and has been killed there.
    pub async fn interrupt<T>(
        &mut self,
        (cluster, node): (&Cluster, u16),
        mut held: Option<HeldStep>,
        work: impl Future<Output = T>,
    ) -> Result<Option<T>, String> {
        tokio::pin!(work);
        while let Some(breakpoint) = &mut held {
            let operation = tokio::select! {
                biased;
                operation = breakpoint.reached() => operation,
                result = &mut work => return Ok(Some(result)),
            };
            let operation = operation
                .ok_or("a file trigger of another entry watches this node")?
                .to_string();
            if self.tried.insert(without_numbers(&operation)) {
                cluster
                    .kill(node)
                    .await
                    .map_err(|error| error.to_string())?;
                self.crashes.push(operation);
                return Ok(None);
            }
            // The new breakpoint releases the node, so no operation is missed.
            held = self.arm(cluster, node)?;
        }
        Ok(Some(work.await))
    }

    pub fn is_cut_short(&self) -> bool {
        self.crashes.len() == CRASHES_MAX
    }

    /// Returns a phrase such as "was killed at `key created`, `key synced`".
    pub fn describe(&self) -> String {
        if self.crashes.is_empty() {
            return "made no file operation".to_owned();
        }
        format!("was killed at `{}`", self.crashes.join("`, then at `"))
    }
}

/// Removes each decimal or hexadecimal number.
fn without_numbers(text: &str) -> String {
    let runs = text
        .as_bytes()
        .chunk_by(|one, next| one.is_ascii_hexdigit() == next.is_ascii_hexdigit());
    let words = runs.filter(|run| !run.iter().any(u8::is_ascii_digit));
    String::from_utf8_lossy(&words.flatten().copied().collect::<Vec<_>>()).into_owned()
}

#[cfg(test)]
mod tests {
    use super::without_numbers;

    #[test]
    fn temporary_names_count_once() {
        let [one, other, table] = [
            "#sql-49ce-1a.frm created",
            "#sql-4ada-2b.frm created",
            "#sql-4ada-2b.ibd created",
        ]
        .map(without_numbers);
        assert!(one == other && other != table);
    }
}
