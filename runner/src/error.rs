//! Errors that prevent a run from reaching a verdict.

use std::fmt;
use std::path::{Path, PathBuf};

use anyhow::anyhow;
use keyquake_cluster::{DiskError, NetworkError};
use keyquake_docker::DockerError;
use keyquake_systems::SystemError;

use crate::host_failure::HostFailure;

/// An error that prevented a run from reaching a verdict.
#[derive(Debug)]
pub struct RunError {
    /// The category of the error.
    pub kind: RunErrorKind,
    /// The underlying error.
    pub cause: anyhow::Error,
    /// The run directory, which contains the node logs, if it had already been created.
    pub folder: Option<PathBuf>,
}

/// The category of a [`RunError`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RunErrorKind {
    /// The plan can't be run on any host, because of a problem with either the plan or the given binaries.
    Plan,
    /// The host does not provide or permit something that the plan needs.
    HostCapabilities,
    /// The nodes were running, but the cluster did not start serving in time. Retrying on a less loaded host may help.
    TooSlow,
    /// A node exited while the cluster was starting.
    Start,
    /// The run was stopped before the cluster started serving.
    Stopped,
}

impl RunError {
    pub(super) fn new(kind: RunErrorKind, cause: impl Into<anyhow::Error>) -> RunError {
        RunError {
            kind,
            cause: cause.into(),
            folder: None,
        }
    }

    /// Converts an error and attaches the run directory to it.
    pub(crate) fn of(dir: &Path, error: anyhow::Error) -> RunError {
        RunError {
            folder: Some(dir.to_owned()),
            ..error.into()
        }
    }

    /// Returns the error for a run that was stopped before the cluster started serving.
    pub(crate) fn stopped() -> RunError {
        let cause = anyhow!(
            "the run was stopped before the cluster was ready, so there is nothing to check"
        );
        RunError::new(RunErrorKind::Stopped, cause)
    }

    /// Prefixes the message, and keeps the kind.
    pub fn context(self, context: impl fmt::Display + Send + Sync + 'static) -> RunError {
        let cause = self.cause.context(context);
        RunError { cause, ..self }
    }

    /// Returns whether the host failed, or keyquake could not set up containers, disks or links. The store is not
    /// responsible for that.
    pub fn is_setup_failure(&self) -> bool {
        let cause = &self.cause;
        self.kind == RunErrorKind::HostCapabilities
            && (cause.is::<HostFailure>()
                || cause.is::<DockerError>()
                || cause.is::<DiskError>()
                || cause.is::<NetworkError>())
    }

    /// Returns an error in the plan or in its builds.
    pub fn plan(cause: impl Into<anyhow::Error>) -> RunError {
        RunError::new(RunErrorKind::Plan, cause)
    }
}

impl From<anyhow::Error> for RunError {
    fn from(cause: anyhow::Error) -> Self {
        let cause = match cause.downcast::<RunError>() {
            Ok(error) => return error,
            Err(cause) => cause,
        };
        RunError::new(kind_of(&cause), cause)
    }
}

fn kind_of(cause: &anyhow::Error) -> RunErrorKind {
    use SystemError as Store;
    let store = cause.downcast_ref().map(|error| match error {
        Store::NotReady { .. } | Store::NoLeader(_) => RunErrorKind::TooSlow,
        Store::Io { .. } | Store::PortTaken { .. } | Store::NoFreePorts { .. } => {
            RunErrorKind::HostCapabilities
        }
        _ => RunErrorKind::Plan,
    });
    let is_plan = cause.downcast_ref().is_some_and(DockerError::is_input);
    let is_slow = matches!(cause.downcast_ref(), Some(NetworkError::NotOpen { .. }));
    store.unwrap_or(match (is_plan, is_slow) {
        (true, _) => RunErrorKind::Plan,
        (_, true) => RunErrorKind::TooSlow,
        _ => RunErrorKind::HostCapabilities,
    })
}

impl fmt::Display for RunError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&with_causes(&self.cause))
    }
}

impl std::error::Error for RunError {}

/// Formats an error and its causes on one line. A cause is omitted if an outer message already includes it.
pub fn with_causes(error: &anyhow::Error) -> String {
    let mut text = String::new();
    for cause in error.chain().map(ToString::to_string) {
        if !text.contains(&cause) {
            let link = if text.is_empty() { "" } else { ": " };
            text = format!("{}{link}{cause}", text.trim_end());
        }
    }
    text
}

/// Makes the paths in a message relative to the run directory, so that they stay valid when that directory is moved.
pub fn with_relative_paths(message: &str, run_dir: &Path) -> String {
    let run_dir = std::path::absolute(run_dir).unwrap_or_else(|_| run_dir.to_owned());
    message.replace(&format!("{}/", run_dir.display()), "")
}

#[cfg(test)]
mod tests {
    use anyhow::anyhow;

    use super::*;

    #[test]
    fn stored_messages_omit_the_run_directory() {
        let message = "see its log /runs/now/7/logs/n1.log, or /runs/now/77/plan.toml";
        assert_eq!(
            with_relative_paths(message, Path::new("/runs/now/7")),
            "see its log logs/n1.log, or /runs/now/77/plan.toml"
        );
    }

    #[test]
    fn omits_repeated_causes() {
        let error = anyhow!("no space left")
            .context("failed to write notes: no space left")
            .context("failed to start the run");
        assert_eq!(
            with_causes(&error),
            "failed to start the run: failed to write notes: no space left"
        );
    }

    #[test]
    fn classifies_errors_wrapped_in_context() {
        let kind = |error: anyhow::Error| RunError::from(error.context("more")).kind;
        let no_leader = || SystemError::NoLeader("none".to_owned());
        assert_eq!(kind(no_leader().into()), RunErrorKind::TooSlow);
        assert_eq!(kind(SystemError::BinaryMissing.into()), RunErrorKind::Plan);
        assert_eq!(kind(RunError::plan(no_leader()).into()), RunErrorKind::Plan);
        let image = DockerError::NoImage("x".to_owned());
        assert_eq!(kind(image.into()), RunErrorKind::Plan);
        assert_eq!(
            kind(anyhow!("no space left")),
            RunErrorKind::HostCapabilities
        );
    }
}
