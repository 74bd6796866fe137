//! The runtime of a cluster: processes or containers.

use std::fmt;

use clap::ValueEnum;
use serde::{Deserialize, Serialize};

/// How the nodes of a cluster are run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ValueEnum)]
#[serde(rename_all = "kebab-case")]
pub enum RuntimeName {
    /// Processes on this host
    #[default]
    Process,
    /// Containers in this host's Docker engine
    Docker,
}

impl RuntimeName {
    /// Checks whether nodes run as processes, which is the default.
    pub fn is_process(&self) -> bool {
        *self == RuntimeName::Process
    }
}

impl fmt::Display for RuntimeName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            RuntimeName::Process => "process",
            RuntimeName::Docker => "docker",
        })
    }
}
