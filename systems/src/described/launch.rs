//! Builds a node's launch configuration from the store file.

use std::path::PathBuf;

use keyquake_cluster::{Launch, LaunchFile};

use super::file::StoreFile;
use super::names::{NodeKeys, NodeText, names};
use super::text::fill;
use crate::environment;

/// Builds the launch configuration for the node at index `index`. On failure, returns the unknown placeholder.
pub(super) fn launch(
    file: &StoreFile,
    nodes: &[NodeText],
    index: usize,
    keys: Option<NodeKeys>,
) -> Result<Launch, String> {
    let names = names(file, nodes, index, keys)?;
    let is_alone = nodes.iter().filter(|node| node.is_member).count() == 1;
    let expand = |expand: &[String]| -> Result<Vec<String>, String> {
        expand.iter().map(|arg| fill(arg, &names)).collect()
    };
    let mut command = expand(&file.start.command)?;
    if index > 0 {
        command.extend(expand(&file.start.others)?);
    }
    let written = file.files.iter().map(|(name, file)| {
        let text = match index {
            0 => file.alone.as_ref().filter(|_| is_alone),
            _ => file.others.as_ref(),
        };
        let node = &nodes[index];
        let dir = if file.in_data {
            &node.data_dir
        } else {
            &node.files
        };
        Ok(LaunchFile {
            path: dir.join(name),
            text: fill(text.unwrap_or(&file.text), &names)?,
            // Rewriting a file in the data directory would fail while a fault keeps the disk full or broken.
            once: file.once || file.in_data,
        })
    });
    let env = file
        .start
        .env
        .iter()
        .map(|(name, value)| Ok((name.clone(), fill(value, &names)?)));
    let beside = file.start.beside.iter();
    Ok(Launch {
        files: written.collect::<Result<_, String>>()?,
        env: env.collect::<Result<_, String>>()?,
        removed_env: environment::removed(&file.start.program),
        beside: beside.map(|one| expand(one)).collect::<Result<_, _>>()?,
        // Validation of the store file guarantees that the command is not empty.
        program: PathBuf::from(command.remove(0)),
        args: command,
        working_dir: None,
        restarts_after: file.start.restarts_after,
    })
}
