//! Tracks the inputs that are missing from a run directory, such as a node's data, its sidecar or the KEK.
//!
//! Invariants that need a missing input are inconclusive. All others are still checked.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;

use keyquake_formats::keys::Kek;
use keyquake_formats::sidecar::SidecarError;

use crate::subject::{AuditError, NodePaths, Subject};

/// An input that an invariant needs for a valid verdict.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Need {
    /// The final disk of every node.
    Disks,
    Kek,
    /// The final sidecar of every node that had one.
    Sidecars,
    /// Everything that was copied during the run.
    Copies,
}

/// The files of a cluster that are missing or unreadable.
#[derive(Default)]
pub(crate) struct Missing {
    /// The names of the nodes whose data directory is unreadable.
    without_data: BTreeSet<String>,
    data: Vec<String>,
    /// Why the KEK cannot be used, if one was expected.
    kek: Option<String>,
    /// The error message for each node whose sidecar is missing.
    sidecars: BTreeMap<String, String>,
}

impl Missing {
    /// Checks that the data directories are readable, and loads the KEK.
    ///
    /// # Errors
    /// Returns [`AuditError`] if an input is missing and the disks do not belong to a run. The logs and copies of a run
    /// can prove a violation even without any final disk.
    pub(crate) fn check_inputs(&mut self, subject: &Subject) -> Result<Option<Kek>, AuditError> {
        let is_run = subject.evidence.is_some();
        for node in &subject.nodes {
            let Err(source) = fs::read_dir(&node.data_dir) else {
                continue;
            };
            self.data.push(format!(
                "failed to read the data directory of {} ({}): {source}",
                node.name,
                node.data_dir.display()
            ));
            self.without_data.insert(node.name.clone());
            if !is_run {
                return Err(AuditError::DataDir {
                    node: node.name.clone(),
                    path: node.data_dir.clone(),
                    source,
                });
            }
        }
        let load = |path| {
            let kek = Kek::load_stored(path)?;
            match &subject.kms_record {
                Some(record) => kek.with_kms_record(record),
                None => Ok(kek),
            }
        };
        match subject.kek.as_deref().map(load).transpose() {
            Err(error) if is_run => {
                self.kek = Some(format!("cannot decrypt anything without the KEK: {error}"));
                Ok(None)
            }
            loaded => Ok(loaded?),
        }
    }

    /// Records that a node has or had keys, but its sidecar is missing.
    pub(crate) fn sidecar(&mut self, node: &NodePaths) {
        let name = &node.name;
        let text = match &node.sidecar {
            Some(path) => format!("the sidecar of {name} is missing: {}", path.display()),
            None => format!("no sidecar was specified for {name}"),
        };
        self.sidecars.entry(name.clone()).or_insert(text);
    }

    /// Records that a node's sidecar is unreadable.
    pub(crate) fn unreadable_sidecar(&mut self, node: &NodePaths, error: &SidecarError) {
        self.sidecars.insert(node.name.clone(), error.to_string());
    }

    pub(crate) fn has_no_data(&self, node: &NodePaths) -> bool {
        self.without_data.contains(&node.name)
    }

    pub(crate) fn has_no_kek(&self) -> bool {
        self.kek.is_some()
    }

    /// Returns the number of nodes whose data directory is unreadable.
    pub(crate) fn nodes(&self) -> usize {
        self.without_data.len()
    }

    pub(crate) fn all(&self) -> impl Iterator<Item = &String> {
        let data = self.data.iter().chain(&self.kek);
        data.chain(self.sidecars.values())
    }

    /// Returns an error message for each missing input among `needs`.
    pub(crate) fn of(&self, needs: &[Need]) -> Vec<&String> {
        let all = needs.iter().flat_map(|need| match need {
            Need::Disks => Vec::from_iter(&self.data),
            Need::Kek => Vec::from_iter(&self.kek),
            Need::Sidecars => Vec::from_iter(self.sidecars.values()),
            Need::Copies => Vec::new(),
        });
        all.collect()
    }
}
