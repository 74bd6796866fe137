//! Maintenance by the store's file: the next key, and the tasks. Members are changed in [`super::members`].

use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use async_trait::async_trait;
use keyquake_cluster::NodeSpec;
use keyquake_operator::{Maintenance, MemberRequests};
use tokio::process::Command;

use super::ask::{ask, part};
use super::file::{Lookup, StoreFile, Task};
use super::launch::launch;
use super::names::{NodeText, key_text, names};
use super::text::{Names, fill};

/// No run turns its keys more often.
const KEYS_MAX: u32 = 10_000;
/// How long a task may take.
const DONE_WITHIN: Duration = Duration::from_secs(30);
/// The evidence of a task has at most so many letters of its answer.
const ANSWER_MAX: usize = 200;

pub(super) struct ByFile {
    pub file: &'static StoreFile,
    /// All nodes, as they are when the run begins.
    pub nodes: Vec<NodeText>,
}

impl ByFile {
    fn place(&self, node: &NodeSpec) -> Result<usize, String> {
        let place = self.nodes.iter().position(|one| one.id == node.id);
        place.ok_or_else(|| format!("{} is no node of this cluster", node.id))
    }

    /// The names for requests about a node.
    pub fn names(&self, node: &NodeSpec) -> Result<Names, String> {
        names(self.file, &self.nodes, self.place(node)?, None).map_err(unknown)
    }

    /// The number of the key that a node was started with; `None` without encryption.
    pub fn key_of(&self, node: &NodeSpec) -> Option<u32> {
        self.file.encryption.as_ref()?;
        let launch = &node.launch;
        let has = |key: &u32| {
            let (key, files) = (key_text(*key), launch.files.iter().map(|file| &file.text));
            launch
                .args
                .iter()
                .chain(files)
                .any(|text| text.contains(&key))
        };
        // The previous key may be there, too.
        let first = (1..KEYS_MAX).find(has)?;
        (first..KEYS_MAX).take_while(has).last()
    }

    /// The node as it is started among these members, given by position, with the key of this number.
    pub fn launched(
        &self,
        node: &NodeSpec,
        members: &[u16],
        key: Option<u32>,
    ) -> Result<NodeSpec, String> {
        let mut nodes = self.nodes.clone();
        for (position, node) in (0..).zip(&mut nodes) {
            node.is_member = members.contains(&position);
        }
        let launch = launch(self.file, &nodes, self.place(node)?, key).map_err(unknown)?;
        let mut node = node.clone();
        (node.launch.files, node.launch.args) = (launch.files, launch.args);
        Ok(node)
    }

    /// Asks the first question of a task; gives the parts of its answer by name, or says which one is not there.
    pub async fn look_up(
        &self,
        lookup: &Lookup,
        node: &NodeSpec,
        names: &Names,
    ) -> Result<Result<Names, String>, String> {
        let answer = ask(&lookup.ask, &self.file.ports[0], node, names, DONE_WITHIN)
            .await
            .map_err(|error| error.text)?;
        let found = lookup.names.iter().map(|(name, place)| {
            let place = fill(place, names).map_err(unknown)?;
            let found = part(&answer, &place);
            let found = found.ok_or_else(|| format!("nothing is at {place} of {answer}"))?;
            Ok((name.clone(), found))
        });
        Ok(found.collect())
    }

    /// Carries out a task; gives its answer.
    pub async fn carry_out(
        &self,
        task: &Task,
        node: &NodeSpec,
        mut names: Names,
    ) -> Result<String, String> {
        if let Some(first) = &task.first {
            names.extend(self.look_up(first, node, &names).await??);
        }
        if let Some(question) = &task.ask {
            let answer = ask(question, &self.file.ports[0], node, &names, DONE_WITHIN)
                .await
                .map_err(|error| error.text)?;
            return Ok(shortened(answer.to_string()));
        }
        let words = task.command.iter().flatten();
        let words: Result<Vec<_>, _> = words.map(|word| fill(word, &names)).collect();
        let folder = self.file.folder.as_deref().unwrap_or(Path::new("."));
        command(&words.map_err(unknown)?, folder).await
    }
}

/// The names were checked when the file was read.
pub(super) fn unknown(name: String) -> String {
    format!("there is no name {{{name}}}")
}

/// An answer as evidence. That of a backup is as long as the data.
fn shortened(answer: String) -> String {
    match answer.char_indices().nth(ANSWER_MAX) {
        Some((end, _)) => format!("{}… ({} bytes)", &answer[..end], answer.len()),
        None => answer,
    }
}

#[async_trait]
impl Maintenance for ByFile {
    fn has_keys(&self) -> bool {
        self.file.encryption.is_some()
    }

    fn with_next_key(&self, node: &NodeSpec) -> Result<NodeSpec, String> {
        let key = self
            .key_of(node)
            .ok_or("it was started without encryption")?;
        let members = (0..).zip(&self.nodes).filter(|(_, node)| node.is_member);
        let members: Vec<u16> = members.map(|(position, _)| position).collect();
        self.launched(node, &members, Some(key + 1))
    }

    fn tasks(&self) -> Vec<&str> {
        self.file.tasks.keys().map(String::as_str).collect()
    }

    async fn perform(&self, task: &str, node: &NodeSpec) -> Result<String, String> {
        let known = self.file.tasks.get(task);
        let task = known.ok_or_else(|| format!("the store's file has no task `{task}`"))?;
        self.carry_out(task, node, self.names(node)?).await
    }

    fn membership(&self) -> Option<&dyn MemberRequests> {
        self.file.members.as_ref()?;
        Some(self)
    }
}

/// Runs a command to its end; gives what it says.
async fn command(words: &[String], folder: &Path) -> Result<String, String> {
    let (program, words) = words.split_first().ok_or("its command is empty")?;
    let mut command = Command::new(program);
    command.args(words).current_dir(folder);
    command.stdin(Stdio::null()).kill_on_drop(true);
    let output = tokio::time::timeout(DONE_WITHIN, command.output()).await;
    let output = output.map_err(|_| format!("it took longer than {DONE_WITHIN:?}"))?;
    let output = output.map_err(|error| format!("{program} can't be started: {error}"))?;
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).trim().to_owned();
    match output.status.success() {
        true => Ok(text(&output.stdout)),
        false => Err(format!("{}: {}", output.status, text(&output.stderr))),
    }
}

#[cfg(test)]
mod tests {
    use keyquake_cluster::{NodeAddresses, node_name};

    use super::super::store::Store;
    use super::*;

    /// A node of a cluster of so many, started with the key of this number.
    fn started(nodes: u16, key: Option<u32>) -> (ByFile, NodeSpec) {
        let store = Store::built_in().iter().find(|one| one.name() == "nats");
        let file = store.unwrap().file();
        let node = |index| NodeText {
            id: node_name(index),
            addresses: NodeAddresses {
                ip: [127, 0, 0, 1].into(),
                ports: file.ports.iter().map(|port| (port.clone(), 7)).collect(),
            },
            data_dir: "/data".into(),
            files: "/files".into(),
            program: "nats-server".into(),
            is_member: true,
        };
        let nodes: Vec<NodeText> = (0..nodes).map(node).collect();
        let spec = NodeSpec {
            id: node_name(0),
            index: 0,
            release: "unnamed".to_owned(),
            data_dir: "/data".into(),
            log_dir: "/logs".into(),
            addresses: nodes[0].addresses.clone(),
            launch: launch(file, &nodes, 0, key).unwrap(),
        };
        (ByFile { file, nodes }, spec)
    }

    /// The line of the node's files that begins so.
    fn line<'a>(node: &'a NodeSpec, begin: &str) -> Option<&'a str> {
        let mut lines = node.launch.files.iter().flat_map(|file| file.text.lines());
        lines.find_map(|line| line.trim().strip_prefix(begin))
    }

    #[test]
    fn the_key_before_the_next_one_stays_known() {
        let (maintenance, first) = started(3, Some(1));
        assert_eq!(line(&first, "prev_key: "), Some(r#""""#));
        let second = maintenance.with_next_key(&first).unwrap();
        let third = maintenance.with_next_key(&second).unwrap();
        for (before, after) in [(&first, &second), (&second, &third)] {
            assert_eq!(line(after, "prev_key: "), line(before, "key: "));
            assert_ne!(line(after, "key: "), line(before, "key: "));
        }
        let (maintenance, open) = started(3, None);
        assert!(maintenance.with_next_key(&open).is_err());
    }

    #[test]
    fn a_single_node_has_files_of_its_own() {
        let is_clustered = |nodes| line(&started(nodes, None).1, "cluster {").is_some();
        assert!(is_clustered(2) && !is_clustered(1));
    }
}
