//! The placeholders that a store file can use, and their values for a node.

use std::path::PathBuf;

use keyquake_cluster::{NodeAddresses, NodeSpec};
use sha2::{Digest, Sha256};

use super::file::StoreFile;
use super::text::{Names, fill};
use crate::own_binary::own_binary;

/// The placeholder for the directory that the `envelopes` command reads.
pub(super) const COPY: &str = "copy";

/// The subdirectory of a run that contains the files written for the nodes.
pub const FILES: &str = "files";

/// The placeholders that a store file cannot redefine.
pub(super) const BUILT_IN_NAMES: &[&str] = &[
    "id",
    "number",
    "ip",
    "data",
    "files",
    "binary",
    "majority",
    "encryption",
    "key",
    "previous-key",
];

/// The number of a key that no run reaches by rotations.
const FOREIGN_KEY: u32 = u32::MAX;

/// The numbers of the keys that a node starts with.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct NodeKeys {
    pub current: u32,
    pub previous: Option<u32>,
    /// Whether the current key has other bytes than its number stands for.
    pub is_foreign: bool,
}

impl NodeKeys {
    pub const FIRST: NodeKeys = NodeKeys::only(1);

    pub const fn only(current: u32) -> NodeKeys {
        NodeKeys {
            current,
            previous: None,
            is_foreign: false,
        }
    }
}

/// The values of a node that templates in a store file can use.
#[derive(Clone)]
pub(super) struct NodeText {
    pub id: String,
    /// The one-based position in the cluster.
    pub number: u16,
    pub addresses: NodeAddresses,
    pub data_dir: PathBuf,
    /// The directory of the files that are written for the node.
    pub files: PathBuf,
    pub program: PathBuf,
    /// Whether the node is a cluster member rather than a spare.
    pub is_member: bool,
}

impl NodeText {
    pub fn of(spec: &NodeSpec) -> NodeText {
        NodeText {
            id: spec.id.clone(),
            number: spec.index + 1,
            addresses: spec.addresses.clone(),
            data_dir: spec.data_dir.clone(),
            files: files_of(spec),
            program: spec.launch.program.clone(),
            is_member: true,
        }
    }

    /// Returns the directory that all nodes and commands of the run share.
    pub fn shared_dir(&self) -> PathBuf {
        self.files.with_file_name("shared")
    }

    /// Returns this node's placeholders for use in other nodes' templates, with `prefix` added to their names, as in
    /// `{n1.ip}`.
    pub fn names_as(&self, prefix: &str) -> Names {
        let names = self.public().into_iter();
        names
            .map(|(name, value)| (format!("{prefix}.{name}"), value))
            .collect()
    }

    /// Returns this node's placeholders that other nodes' templates may use: the ID, number, IP address and ports.
    fn public(&self) -> Names {
        let ports = self
            .addresses
            .ports
            .iter()
            .map(|(name, port)| (name.clone(), port.to_string()));
        let ip = self.addresses.ip.to_string();
        let own = [
            ("id".to_owned(), self.id.clone()),
            ("number".to_owned(), self.number.to_string()),
            ("ip".to_owned(), ip),
        ];
        own.into_iter().chain(ports).collect()
    }
}

/// Returns the directory of a node's files, which is next to the run's data and logs.
fn files_of(spec: &NodeSpec) -> PathBuf {
    let run = spec.log_dir.parent().unwrap_or(&spec.log_dir);
    run.join(FILES).join(&spec.id)
}

/// Returns all placeholders for the node at index `index`. `keys` is `None` without encryption. On
/// failure, returns the unknown placeholder.
pub(super) fn names(
    file: &StoreFile,
    nodes: &[NodeText],
    index: usize,
    keys: Option<NodeKeys>,
) -> Result<Names, String> {
    let node = &nodes[index];
    let members = || nodes.iter().filter(|node| node.is_member);
    let mut names = file.values.clone();
    names.extend(node.public());
    for other in nodes {
        names.extend(other.names_as(&other.id));
    }
    for (name, joined) in &file.all {
        let each: Vec<_> = members()
            .skip(usize::from(joined.others))
            .map(|node| fill(&joined.each, &node.public()))
            .collect::<Result<_, _>>()?;
        names.insert(name.clone(), each.join(&joined.between));
    }
    for (name, path) in [
        ("data", &node.data_dir),
        ("files", &node.files),
        ("binary", &node.program),
    ] {
        names.insert(name.to_owned(), path.display().to_string());
    }
    // Released store files may already use these two names for their own placeholders.
    for (name, path) in [("shared", &*node.shared_dir()), ("keyquake", own_binary())] {
        names
            .entry(name.to_owned())
            .or_insert_with(|| path.display().to_string());
    }
    names.insert(
        "majority".to_owned(),
        (members().count() / 2 + 1).to_string(),
    );
    let encryption = match (file.key_template(), keys) {
        (
            Some(template),
            Some(NodeKeys {
                current,
                previous,
                is_foreign,
            }),
        ) => {
            let mut names = names.clone();
            names.insert(
                "key".to_owned(),
                key_text(if is_foreign { FOREIGN_KEY } else { current }),
            );
            for (name, number) in [
                ("key-number", Some(current)),
                ("previous-key-number", previous),
            ] {
                names
                    .entry(name.to_owned())
                    .or_insert(number.map(|number| number.to_string()).unwrap_or_default());
            }
            names.insert(
                "previous-key".to_owned(),
                previous.map(key_text).unwrap_or_default(),
            );
            fill(template, &names)?
        }
        _ => String::new(),
    };
    names.insert("encryption".to_owned(), encryption);
    Ok(names)
}

/// Returns the encryption key with this number as 64 hex digits. All runs use the same keys, because they only encrypt
/// test data.
pub fn key_text(number: u32) -> String {
    hex::encode(Sha256::digest(format!("key {number} of a test")))
}
