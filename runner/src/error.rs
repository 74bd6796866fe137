//! Why a run has no verdict.

use std::fmt;
use std::path::{Path, PathBuf};

use anyhow::anyhow;
use keyquake_cluster::NetworkError;
use keyquake_docker::DockerError;
use keyquake_systems::SystemError;

/// Why a run has no verdict.
#[derive(Debug)]
pub struct RunError {
    /// What kind of thing is wrong.
    pub kind: RunErrorKind,
    /// What is wrong.
    pub cause: anyhow::Error,
    /// The run's folder with the nodes' logs, if it was made by then.
    pub folder: Option<PathBuf>,
}

/// What keeps a run from its verdict.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RunErrorKind {
    /// The plan can't be run, or not with these programs: no machine would do.
    Plan,
    /// The machine lacks or refuses something that the plan needs.
    HostCapabilities,
    /// The cluster did not serve in time, though its nodes ran: a machine with less to do may help.
    TooSlow,
    /// A node ended while the cluster was started.
    Start,
    /// It was stopped before the cluster served.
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

    /// The error of a run with this folder.
    pub(crate) fn of(folder: &Path, error: anyhow::Error) -> RunError {
        RunError {
            folder: Some(folder.to_owned()),
            ..error.into()
        }
    }

    /// The error of a run that was stopped too early.
    pub(crate) fn stopped() -> RunError {
        let cause = anyhow!("stopped before the cluster served: there is nothing to judge");
        RunError::new(RunErrorKind::Stopped, cause)
    }

    pub(crate) fn plan(cause: impl Into<anyhow::Error>) -> RunError {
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

/// An error with its causes in one line. Many name their cause themselves: that is not repeated.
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

#[cfg(test)]
mod tests {
    use anyhow::anyhow;

    use super::*;

    #[test]
    fn each_cause_is_named_once() {
        let error = anyhow!("no space left")
            .context("failed to write notes: no space left")
            .context("the run can't begin");
        assert_eq!(
            with_causes(&error),
            "the run can't begin: failed to write notes: no space left"
        );
    }

    #[test]
    fn the_kind_of_an_error_is_found_below_its_context() {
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
