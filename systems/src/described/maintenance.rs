//! Maintenance as defined by the store file: upgrades, key rotation and tasks. Membership changes are in
//! [`super::members`].

use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use async_trait::async_trait;
use keyquake_cluster::{Launch, NodeSpec};
use keyquake_operator::{InFlight, KeyRequests, Maintenance, MemberRequests};
use tokio::sync::oneshot;

use super::ask::{ask, ask_notifying, number, part};
use super::command;
use super::file::{Lookup, StoreFile, Task};
use super::launch::launch;
use super::names::{NodeKeys, NodeText, key_text, names};
use super::store::Store;
use super::text::{Names, fill};
use crate::binaries::Programs;
use crate::dir;

/// An upper bound on the number of key rotations in a run.
const KEYS_MAX: u32 = 10_000;
/// The timeout for a task.
const TASK_TIMEOUT: Duration = Duration::from_secs(30);
/// The timeout for the `active-key` query.
const ACTIVE_KEY_TIMEOUT: Duration = Duration::from_secs(1);
/// The maximum number of characters of a task's response that are kept as evidence.
const RESPONSE_CHARS_MAX: usize = 200;

/// The placeholders that `[[init]]` has defined so far. Clones share them.
#[derive(Clone, Default)]
pub(super) struct InitNames(Arc<Mutex<Names>>);

impl InitNames {
    pub fn get(&self) -> Names {
        self.0
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .clone()
    }

    pub fn extend(&self, names: Names) {
        self.0
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .extend(names);
    }
}

/// The secrets that `[after-start]` uses while a step withholds the key, and otherwise `None`. Clones share them.
#[derive(Clone, Default)]
pub(super) struct FalseSecrets(Arc<Mutex<Option<Names>>>);

impl FalseSecrets {
    pub fn get(&self) -> Option<Names> {
        self.0
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .clone()
    }

    pub fn set(&self, names: Option<Names>) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = names;
    }
}

pub(super) struct FileMaintenance {
    pub file: &'static StoreFile,
    pub store: Store,
    pub binaries: Programs,
    /// The template values of all nodes, as of the start of the run.
    pub nodes: Vec<NodeText>,
    pub init_names: InitNames,
    pub false_secrets: FalseSecrets,
}

impl FileMaintenance {
    fn node_index(&self, node: &NodeSpec) -> Result<usize, String> {
        let index = self.nodes.iter().position(|one| one.id == node.id);
        index.ok_or_else(|| format!("{} is not a node of this cluster", node.id))
    }

    pub fn program(&self, release: &str) -> Result<PathBuf, String> {
        self.store
            .program(&self.binaries, release)
            .map_err(|error| error.to_string())
    }

    /// Returns the placeholders for requests about a node.
    pub fn names(&self, node: &NodeSpec) -> Result<Names, String> {
        let mut names =
            names(self.file, &self.nodes, self.node_index(node)?, None).map_err(unknown)?;
        names.extend(self.init_names.get());
        Ok(names)
    }

    /// Returns the placeholders of `node`, plus those of `leader` with the prefix `leader.`.
    pub fn names_about(&self, node: &NodeSpec, leader: &NodeSpec) -> Result<Names, String> {
        let mut names = self.names(node)?;
        names.extend(NodeText::of(leader).names_as("leader"));
        Ok(names)
    }

    /// Returns the keys that a node was started with, or `None` without encryption.
    pub fn keys_of(&self, node: &NodeSpec) -> Option<NodeKeys> {
        self.file.key_template()?;
        let Launch {
            args,
            beside,
            env,
            files,
            ..
        } = &node.launch;
        let texts = (args.iter().chain(beside.iter().flatten()))
            .chain(env.iter().map(|(_, value)| value))
            .chain(files.iter().map(|file| &file.text));
        let has = |key: &u32| {
            let key = key_text(*key);
            texts.clone().any(|text| text.contains(&key))
        };
        let first = (1..KEYS_MAX).find(has)?;
        let previous = has(&(first + 1)).then_some(first);
        Some(NodeKeys {
            current: first + u32::from(previous.is_some()),
            previous,
            is_foreign: false,
        })
    }

    /// Changes only what depends on the binary or the keys, because a node that joined later has its own arguments.
    pub fn relaunched(
        &self,
        node: &NodeSpec,
        program: PathBuf,
        keys: Option<NodeKeys>,
    ) -> Result<NodeSpec, String> {
        let before = self.launch_with(node, self.program(&node.release)?, self.keys_of(node))?;
        let (after, mut node) = (self.launch_with(node, program, keys)?, node.clone());
        node.launch.program = after.program;
        apply_changes(&mut node.launch.args, &before.args, after.args);
        apply_changes(&mut node.launch.env, &before.env, after.env);
        apply_changes(&mut node.launch.files, &before.files, after.files);
        apply_changes(&mut node.launch.beside, &before.beside, after.beside);
        Ok(node)
    }

    fn launch_with(
        &self,
        node: &NodeSpec,
        program: PathBuf,
        keys: Option<NodeKeys>,
    ) -> Result<Launch, String> {
        let (index, mut nodes) = (self.node_index(node)?, self.nodes.clone());
        nodes[index].program = program;
        launch(self.file, &nodes, index, keys).map_err(unknown)
    }

    /// Returns the node's spec with its arguments and files regenerated for a cluster of `members` (node indexes).
    pub fn launched(&self, node: &NodeSpec, members: &[u16]) -> Result<NodeSpec, String> {
        let mut nodes = self.nodes.clone();
        for (position, node) in (0..).zip(&mut nodes) {
            node.is_member = members.contains(&position);
        }
        let index = self.node_index(node)?;
        nodes[index].program = self.program(&node.release)?;
        let launch = launch(self.file, &nodes, index, self.keys_of(node)).map_err(unknown)?;
        let mut node = node.clone();
        (node.launch.files, node.launch.args) = (launch.files, launch.args);
        Ok(node)
    }

    /// Runs a task's lookup and returns the extracted placeholders. The inner error names the field that is missing
    /// from the response.
    pub async fn look_up(
        &self,
        lookup: &Lookup,
        node: &NodeSpec,
        names: &Names,
    ) -> Result<Result<Names, String>, String> {
        let response = ask(
            &lookup.ask,
            self.file,
            &self.file.ports[0],
            node,
            names,
            TASK_TIMEOUT,
        )
        .await
        .map_err(|error| error.text)?;
        let found = lookup.names.iter().map(|(name, pointer)| {
            let pointer = fill(pointer, names).map_err(unknown)?;
            let found = part(&response, &pointer);
            let found = found
                .ok_or_else(|| format!("the response has no value at {pointer}: {response}"))?;
            Ok((name.clone(), found))
        });
        Ok(found.collect())
    }

    /// Runs a task and returns its response. `flight` reports the task's request or command as in flight, but not the
    /// lookup that precedes it.
    pub async fn run_task(
        &self,
        task: &Task,
        node: &NodeSpec,
        mut names: Names,
        flight: &InFlight,
    ) -> Result<String, String> {
        if let Some(first) = &task.first {
            names.extend(self.look_up(first, node, &names).await??);
        }
        if let Some(query) = &task.ask {
            let (sending, written) = oneshot::channel();
            let port = &self.file.ports[0];
            let request = ask_notifying(
                query,
                self.file,
                port,
                node,
                &names,
                TASK_TIMEOUT,
                Some(sending),
            );
            let response = flight.track(request, written).await;
            let response = response.map_err(|error| error.text)?;
            return Ok(shortened(response.to_string()));
        }
        let argv: Result<Vec<_>, _> = task
            .command
            .iter()
            .flatten()
            .map(|arg| fill(arg, &names))
            .collect();
        let argv = argv.map_err(unknown)?;
        // The command is in flight as soon as the first poll starts its process, so pass a future that is ready
        // immediately.
        flight
            .track(
                command::run(&argv, self.file.working_dir(), TASK_TIMEOUT),
                async {},
            )
            .await
    }
}

/// Removes all files of a node that is down.
pub(super) fn wipe(node: &NodeSpec) -> Result<(), String> {
    for path in [&node.data_dir, &NodeText::of(node).files] {
        dir::clear(path).map_err(|error| format!("failed to clear {}: {error}", path.display()))?;
    }
    Ok(())
}

/// Formats the error for an unknown placeholder. Validation of the store file should have caught it.
pub(super) fn unknown(name: String) -> String {
    format!("unknown placeholder {{{name}}}")
}

/// Replaces the elements of `current` at the positions where `before` and `after` differ.
fn apply_changes<T: PartialEq>(current: &mut [T], before: &[T], after: Vec<T>) {
    for ((current, before), after) in current.iter_mut().zip(before).zip(after) {
        if *before != after {
            *current = after;
        }
    }
}

/// Truncates a response for use as evidence. The response to a backup request can be as large as the entire data set.
fn shortened(response: String) -> String {
    match response.char_indices().nth(RESPONSE_CHARS_MAX) {
        Some((end, _)) => format!("{}… ({} bytes)", &response[..end], response.len()),
        None => response,
    }
}

#[async_trait]
impl Maintenance for FileMaintenance {
    fn has_keys(&self) -> bool {
        // A store that never receives its previous key could not read its data after a rotation.
        let template = self.file.key_template();
        template.is_some_and(|text| text.contains("{previous-key}")) || self.rotates_online()
    }

    fn rotates_online(&self) -> bool {
        self.file.rotation().is_some()
    }

    async fn rotate(&self, node: &NodeSpec, flight: &InFlight) -> Result<String, String> {
        let task = self.file.rotation().ok_or("[encryption] has no `rotate`")?;
        self.run_task(task, node, self.names(node)?, flight).await
    }

    fn has_active_key(&self) -> bool {
        self.file.active_key().is_some()
    }

    async fn active_key(&self, node: &NodeSpec) -> Result<u32, String> {
        let query = self
            .file
            .active_key()
            .ok_or("[encryption] has no `active-key`")?;
        let (names, port) = (self.names(node)?, &self.file.ports[0]);
        let response = ask(
            &query.ask,
            self.file,
            port,
            node,
            &names,
            ACTIVE_KEY_TIMEOUT,
        )
        .await
        .map_err(|error| error.text)?;
        number(&response, &query.version, &names)
            .and_then(|version| u32::try_from(version).ok())
            .ok_or_else(|| {
                let response = shortened(response.to_string());
                format!(
                    "the response has no 32-bit key version at {}: {response}",
                    query.version
                )
            })
    }

    fn with_next_key(&self, node: &NodeSpec) -> Result<NodeSpec, String> {
        let keys = self
            .keys_of(node)
            .ok_or("the node was started without encryption")?;
        let next = NodeKeys {
            current: keys.current + 1,
            previous: Some(keys.current),
            is_foreign: false,
        };
        self.relaunched(node, self.program(&node.release)?, Some(next))
    }

    fn with_release(&self, node: &NodeSpec, release: &str) -> Result<NodeSpec, String> {
        let (program, keys) = (self.program(release)?, self.keys_of(node));
        let without = self.launch_with(node, PathBuf::new(), keys)?;
        if self.launch_with(node, program.clone(), keys)? == without && !self.binaries.images {
            return Err("the store file does not start nodes with {binary}, so every release would run the same \
                        program; use {binary} in the `command` of [start]".to_owned());
        }
        let mut node = self.relaunched(node, program, keys)?;
        release.clone_into(&mut node.release);
        Ok(node)
    }

    fn tasks(&self) -> Vec<&str> {
        self.file.tasks.keys().map(String::as_str).collect()
    }

    async fn perform(
        &self,
        task: &str,
        node: &NodeSpec,
        flight: &InFlight,
    ) -> Result<String, String> {
        let known = self.file.tasks.get(task);
        let task = known.ok_or_else(|| format!("the store file has no task `{task}`"))?;
        self.run_task(task, node, self.names(node)?, flight).await
    }

    fn has_transfer(&self) -> bool {
        self.file.transfer.is_some()
    }

    async fn transfer(&self, node: &NodeSpec, leader: &NodeSpec) -> Result<(), String> {
        let task = self
            .file
            .transfer
            .as_ref()
            .ok_or("the store file has no [transfer] section")?;
        let (names, flight) = (self.names_about(node, leader)?, InFlight::default());
        self.run_task(task, node, names, &flight).await.map(drop)
    }

    fn membership(&self) -> Option<&dyn MemberRequests> {
        self.file.members.as_ref()?;
        Some(self)
    }

    fn keys(&self) -> Option<&dyn KeyRequests> {
        self.file.encryption.as_ref()?;
        Some(self)
    }
}

#[cfg(test)]
mod tests {
    use keyquake_cluster::{NodeAddresses, node_name};

    use super::*;

    /// Returns the first node of a cluster of the given size, started with the given key number.
    fn started(nodes: u16, key: Option<u32>) -> (FileMaintenance, NodeSpec) {
        let store = Store::built_in().iter().find(|one| one.name() == "nats");
        let file = store.unwrap().file();
        let node = |index| NodeText {
            id: node_name(index),
            number: index + 1,
            addresses: NodeAddresses {
                ip: [127, 0, 0, 1].into(),
                ports: file.ports.iter().map(|port| (port.clone(), 7)).collect(),
            },
            data_dir: "/data".into(),
            files: "/files".into(),
            program: std::env::current_exe().unwrap(),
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
            launch: launch(file, &nodes, 0, key.map(NodeKeys::only)).unwrap(),
        };
        let binaries = Programs {
            by_release: [("unnamed@previous".to_owned(), "/bin/sh".into())].into(),
            other: std::env::current_exe().ok(),
            images: false,
        };
        (
            FileMaintenance {
                file,
                store: *store.unwrap(),
                binaries,
                init_names: InitNames::default(),
                false_secrets: FalseSecrets::default(),
                nodes,
            },
            spec,
        )
    }

    /// Returns the rest of the first line in the node's files that starts with `prefix`.
    fn line<'a>(node: &'a NodeSpec, prefix: &str) -> Option<&'a str> {
        let mut lines = node.launch.files.iter().flat_map(|file| file.text.lines());
        lines.find_map(|line| line.trim().strip_prefix(prefix))
    }

    #[test]
    fn rotation_keeps_previous_key() {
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
    fn roll_changes_only_the_binary() {
        let (maintenance, first) = started(3, Some(1));
        let mut before = maintenance.with_next_key(&first).unwrap();
        before.launch.args.push("--join".to_owned());
        let rolled = maintenance
            .with_release(&before, "unnamed@previous")
            .unwrap();
        before.launch.program = "/bin/sh".into();
        assert_eq!(rolled.launch, before.launch);
        assert_eq!(rolled.release, "unnamed@previous");
        let rotated = maintenance.with_next_key(&rolled).unwrap();
        assert_eq!(rotated.launch.program, rolled.launch.program);
    }

    #[test]
    fn single_node_gets_standalone_config() {
        let is_clustered = |nodes| line(&started(nodes, None).1, "cluster {").is_some();
        assert!(is_clustered(2) && !is_clustered(1));
    }
}
