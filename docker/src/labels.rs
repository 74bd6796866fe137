//! The labels by which a run's containers, networks and images are found and removed.

use std::collections::HashMap;

pub(crate) const RUN: &str = "keyquake.run";
/// The label that holds the run's marker, the string that identifies the run on this host.
pub(crate) const MARKER: &str = "keyquake.marker";
/// The label that holds the name of the node that a container belongs to.
pub(crate) const NODE: &str = "keyquake.node";
/// The label that holds the container's role, which is either [`PAUSE`] or `node`.
pub(crate) const ROLE: &str = "keyquake.role";
/// The role of the container that holds a node's network and runs the agent.
pub(crate) const PAUSE: &str = "pause";
/// The label that holds the digest of the files in an image that keyquake has built. It is set on those images and
/// their containers.
pub(crate) const CONTENT: &str = "keyquake.content";

/// The run's name and marker, from which labels and container names are derived.
#[derive(Clone, Debug)]
pub(crate) struct RunLabels {
    pub(crate) run: String,
    pub(crate) marker: String,
}

impl RunLabels {
    /// Returns the labels for the run's network.
    pub(crate) fn of_run(&self) -> HashMap<String, String> {
        HashMap::from([
            (RUN.to_owned(), self.run.clone()),
            (MARKER.to_owned(), self.marker.clone()),
        ])
    }

    pub(crate) fn of_node(&self, node: &str, role: &str, content: &str) -> HashMap<String, String> {
        let mut labels = self.of_run();
        labels.insert(NODE.to_owned(), node.to_owned());
        labels.insert(ROLE.to_owned(), role.to_owned());
        labels.insert(CONTENT.to_owned(), content.to_owned());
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
