//! The builds that a run uses, pinned and checked before anything is created.

use std::sync::Arc;

use keyquake_cluster::NodeSpec;
use keyquake_plan::{Plan, Programs};
use keyquake_systems::own_binary;

use crate::RunOptions;
use crate::error::RunError;
use crate::host_support::HostSupport;
use crate::node_start::{Spellings, spellings};
use crate::pinned::PinnedBinaries;

pub struct RunBuilds {
    /// The given binaries and images. A binary that has changed since it was pinned is replaced by its copy.
    pub programs: Programs,
    pub pinned: Arc<PinnedBinaries>,
    /// Every specification with which the plan starts a node.
    pub starts: Vec<NodeSpec>,
    pub spellings: Spellings,
}

impl RunBuilds {
    /// Fails if the plan cannot run on this host.
    pub fn check(plan: &Plan, options: &RunOptions, host: &HostSupport) -> Result<Self, RunError> {
        let pinned = Arc::<PinnedBinaries>::default();
        let mut given = options.programs.clone();
        if !plan.cluster.runtime.is_process() {
            given = given
                .or_on_path(plan.cluster.system)
                .map_err(RunError::plan)?;
        }
        let programs = match &options.pinned {
            Some(shared) => shared.pin_programs(&pinned, &given),
            None => given,
        };
        let starts = host.check(plan, &programs)?;
        if let Some(shared) = &options.pinned {
            shared.pin_for(&pinned, own_binary());
            if programs.all().next().is_none()
                && let Ok(Some(default)) = plan.cluster.system.on_path()
            {
                shared.pin_for(&pinned, &default);
            }
        }
        Ok(RunBuilds {
            spellings: spellings(plan, &starts, &programs),
            programs,
            pinned,
            starts,
        })
    }
}
