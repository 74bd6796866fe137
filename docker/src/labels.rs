//! The labels by which a run's containers, networks and images are found and removed.

use std::collections::HashMap;
use std::sync::atomic::{AtomicU32, Ordering};

use keyquake_cluster::journal::Owner;

use crate::error::{DockerError, io};

pub(crate) type Labels = HashMap<String, String>;

pub(crate) const RUN: &str = "keyquake.run";
/// The label that holds the run's marker, the string that identifies the run on this host.
pub(crate) const MARKER: &str = "keyquake.marker";
/// The label that holds the name of the node that a container belongs to.
pub(crate) const NODE: &str = "keyquake.node";
/// The label that identifies the process that has created a container outside a run.
pub(crate) const OWNER: &str = "keyquake.owner";
/// The label that holds the container's role, such as [`PAUSE`] or `node`.
pub(crate) const ROLE: &str = "keyquake.role";
/// The role of the container that holds a node's network and runs the agent.
pub(crate) const PAUSE: &str = "pause";
/// The role of the container that mounts a run's disks. It is also the first argument of its agent.
pub(crate) const HELPER: &str = "helper";
/// The role of a container that belongs to no run. It is also the first argument of the agent that tests the engine.
pub(crate) const PROBE: &str = "probe";
/// The label that holds the digest of the files in an image that keyquake has built. It is set on those images and
/// their containers.
pub(crate) const CONTENT: &str = "keyquake.content";
/// The label that lists the IDs of all images of a container's run, including those that no node runs yet.
pub(crate) const IMAGES: &str = "keyquake.images";

/// Returns a name and the labels for a short-lived container that belongs to no run, and therefore to no heal journal.
pub(crate) fn outside_run() -> Result<(String, Labels), DockerError> {
    static CREATED: AtomicU32 = AtomicU32::new(0);
    let owner = Owner::this_process().map_err(io(|| "identify this process".into()))?;
    let number = CREATED.fetch_add(1, Ordering::Relaxed);
    let name = format!("keyquake-{PROBE}-{}-{}-{number}", owner.pid, owner.started);
    let owner = serde_json::json!(owner).to_string();
    let labels = [
        (ROLE.to_owned(), PROBE.to_owned()),
        (OWNER.to_owned(), owner),
    ];
    Ok((name, labels.into()))
}

/// The run's name and marker, from which labels and container names are derived.
#[derive(Clone, Debug)]
pub(crate) struct RunLabels {
    pub(crate) run: String,
    pub(crate) marker: String,
}

impl RunLabels {
    /// Returns the labels for the run's network.
    pub(crate) fn of_run(&self) -> Labels {
        HashMap::from([
            (RUN.to_owned(), self.run.clone()),
            (MARKER.to_owned(), self.marker.clone()),
        ])
    }

    /// Returns the labels for a container, including `of_images`.
    pub(crate) fn of_role(&self, role: &str, of_images: Labels) -> Labels {
        let mut labels = self.of_run();
        labels.extend(of_images);
        labels.insert(ROLE.to_owned(), role.to_owned());
        labels
    }

    pub(crate) fn of_node(&self, node: &str, role: &str, of_images: Labels) -> Labels {
        let mut labels = self.of_role(role, of_images);
        labels.insert(NODE.to_owned(), node.to_owned());
        labels
    }

    /// Returns a name that is unique on the host. Docker only allows alphanumeric characters and `_.-`.
    pub(crate) fn name(&self, what: &str) -> String {
        let marker: String = self
            .marker
            .chars()
            .map(|ch| match ch {
                'a'..='z' | 'A'..='Z' | '0'..='9' | '.' | '_' | '-' => ch,
                _ => '-',
            })
            .collect();
        format!("keyquake-{marker}-{what}")
    }
}
