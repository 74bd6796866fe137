//! Creates a run's encryption keys through the store's operator, and describes them for `run.json`.

use std::path::Path;
use std::time::{Duration, Instant};

use keyquake_cluster::node_name;
use keyquake_operator::{Call, CallRequest, InFlight, Operator, Outcome};
use keyquake_plan::Encryption;
use keyquake_results::{EncryptionInfo, KeyStep};

use crate::start_failure::StartFailure;

/// Creates the key files in the run directory.
pub fn make(
    operator: &dyn Operator,
    run: &Path,
    level: Encryption,
) -> anyhow::Result<EncryptionInfo> {
    let result = operator.make_keys();
    let files =
        result.map_err(|error| anyhow::anyhow!("failed to create the run's key files: {error}"))?;
    // Relative paths remain valid if the run directory is moved.
    let shown = |path: &Path| path.strip_prefix(run).unwrap_or(path).display().to_string();
    Ok(EncryptionInfo {
        level: level.to_string(),
        kek: shown(&files.kek),
        sidecars: files.of_nodes.iter().map(|file| shown(file)).collect(),
        steps: Vec::new(),
    })
}

/// Performs a key change before the workloads start, and returns its entry for `run.json`.
pub async fn step(operator: &dyn Operator, change: Call) -> anyhow::Result<KeyStep> {
    let request = CallRequest::once(change);
    let sent = Instant::now();
    let result = operator.call(&request, None, &InFlight::default()).await;
    let message = format!(
        "the cluster could not be prepared: {change} failed; see the node logs: {}",
        result.evidence
    );
    match (result.outcome, result.index) {
        (Outcome::Accepted, Some(applied_index)) => Ok(KeyStep {
            change: change.to_string(),
            applied_index,
        }),
        (outcome, _) if is_rejection(&outcome, sent.elapsed()) => Err(StartFailure::Rejected {
            message,
            call: change,
        }
        .into()),
        _ => anyhow::bail!(message),
    }
}

/// Returns whether a store without faults has rejected a call. An error with an unknown text counts as indeterminate,
/// but unlike a timeout or an election, it arrives promptly.
fn is_rejection(outcome: &Outcome, took: Duration) -> bool {
    const PROMPT: Duration = Duration::from_secs(1);
    matches!(outcome, Outcome::Refused(_)) || *outcome == Outcome::Indeterminate && took < PROMPT
}

/// Waits until each of the first `nodes` nodes has applied a key change.
///
/// The change is an entry in the log of the first Raft group. A node applies the entries of its other groups
/// independently, so until it has applied the change, it would store their values in plaintext.
pub async fn wait_for_all(
    operator: &dyn Operator,
    step: &KeyStep,
    nodes: u16,
) -> anyhow::Result<()> {
    for node in 0..nodes {
        if let Err(reason) = operator.applied(step.applied_index, &[node]).await {
            anyhow::bail!(
                "the cluster could not be prepared: {} did not apply {}; see its log: {reason}",
                node_name(node),
                step.change
            );
        }
    }
    Ok(())
}

/// Summarizes the initial key changes on one line, such as
/// `keys bootstrapped at index 5, storage encryption enabled at 6`.
pub fn summary(steps: &[KeyStep]) -> String {
    let labels = [
        "keys bootstrapped at index",
        "storage encryption enabled at",
        "log encryption enabled at",
    ];
    let step = |(labels, step): (&str, &KeyStep)| format!("{labels} {}", step.applied_index);
    let parts: Vec<_> = labels.into_iter().zip(steps).map(step).collect();
    parts.join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn summarizes_key_changes_on_one_line() {
        let step = |(change, applied_index): (&str, u64)| KeyStep {
            change: change.to_owned(),
            applied_index,
        };
        let steps = [
            ("bootstrap", 5),
            ("enable-storage-envelope", 6),
            ("enable-raft-envelope", 9),
        ]
        .map(step);
        assert_eq!(
            summary(&steps),
            "keys bootstrapped at index 5, storage encryption enabled at 6, log encryption enabled at 9"
        );
        assert_eq!(summary(&steps[..1]), "keys bootstrapped at index 5");
    }

    #[test]
    fn an_unknown_error_is_a_rejection_but_a_timeout_is_not() {
        let (prompt, late) = (Duration::from_millis(20), Duration::from_secs(5));
        assert!(is_rejection(&Outcome::Indeterminate, prompt));
        assert!(is_rejection(&Outcome::Refused(None), late));
        assert!(!is_rejection(&Outcome::Indeterminate, late));
        assert!(!is_rejection(&Outcome::Failed, prompt));
    }
}
