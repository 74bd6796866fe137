//! The store file format (version 1), which describes a store.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use keyquake_operator::MemberChange;
use serde::{Deserialize, Serialize};

use super::snapshots::SnapshotSettings;
use crate::aws::Service;
use crate::duration_text;
use crate::older_variable::OlderVariable;
use crate::raft_log::RaftLog;
use crate::system::START_TIMEOUT;

/// The supported format version.
pub(super) const FORMAT: u32 = 1;

/// A store file. Its strings may contain `{placeholders}`, which [`super::names`] defines.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub struct StoreFile {
    pub format: u32,
    pub name: String,
    /// A short description of the store for the help text.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub about: String,
    /// The working directory of adapters and other commands, which is the directory of the file.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub folder: Option<PathBuf>,
    /// The names of a node's ports.
    pub ports: Vec<String>,
    /// The supported cluster sizes. An empty list allows all.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub nodes: Vec<u16>,
    /// How long operations may keep failing after a fault.
    #[serde(default = "five_seconds", with = "duration_text")]
    pub recovers_within: Duration,
    /// How long a node may be unable to take part in a failover after it was paused, slowed, or given a wrong clock.
    #[serde(
        default,
        with = "duration_text",
        skip_serializing_if = "Duration::is_zero"
    )]
    pub stall_recovery: Duration,
    pub start: Start,
    /// The requests that initialize a new cluster, in order.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub init: Vec<InitRequest>,
    /// The task that a node needs after each start, such as unsealing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub after_start: Option<Task>,
    /// The headers of every `url` query, and of the Vault client's requests.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub headers: BTreeMap<String, String>,
    /// Placeholders that expand a template once per node and join the results.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub all: BTreeMap<String, Joined>,
    /// Placeholders with a fixed value, which a variant can override.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub values: BTreeMap<String, String>,
    /// Files that a node needs at startup, by name.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub files: BTreeMap<String, FileText>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ready: Option<Ready>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub leader: Option<LeaderQuery>,
    pub clients: Clients,
    #[serde(default, skip_serializing_if = "Promises::is_default")]
    pub promises: Promises,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub encryption: Option<EncryptedBy>,
    /// Maintenance tasks that an operator runs on a live node, by name, such as `compact` or `defragment`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub tasks: BTreeMap<String, Task>,
    /// How members are added and removed, if the store supports that.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub members: Option<Members>,
    /// The request that transfers leadership to a node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub transfer: Option<Task>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub snapshot_every: Option<SnapshotSettings>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub raft_log: Option<RaftLog>,
    /// Other configurations of the store that a plan can select, by name.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub variants: BTreeMap<String, StoreVariant>,
}

impl StoreFile {
    /// Returns the directory in which adapters, tasks and queries run their commands.
    pub(super) fn working_dir(&self) -> &Path {
        self.folder.as_deref().unwrap_or(Path::new("."))
    }

    /// Returns the template that passes keyquake's keys to a node, unless the store has no keys or creates its own.
    pub(super) fn key_template(&self) -> Option<&str> {
        self.encryption.as_ref()?.text.as_deref()
    }

    pub(super) fn gets_key(&self) -> bool {
        self.key_template()
            .is_some_and(|text| text.contains("{key}"))
    }

    /// Returns the task that rotates the key of a running cluster.
    pub(super) fn rotation(&self) -> Option<&Task> {
        self.encryption.as_ref()?.rotate.as_ref()
    }

    pub(super) fn reencryption(&self) -> Option<&Task> {
        self.encryption.as_ref()?.reencrypt.as_ref()
    }

    pub(super) fn active_key(&self) -> Option<&ActiveKey> {
        self.encryption.as_ref()?.active_key.as_ref()
    }

    pub(super) fn envelopes(&self) -> Option<&Vec<String>> {
        self.encryption.as_ref()?.envelopes.as_ref()
    }

    /// Returns this file with the settings for a snapshot interval, or `None` if it defines none.
    pub(super) fn with_snapshot_every(&self, entries: u64) -> Option<StoreFile> {
        let settings = self.snapshot_every.as_ref()?.filled(entries);
        let mut file = self.clone();
        file.start.command.extend(settings.args);
        file.start.env.extend(settings.env);
        file.values.extend(settings.values);
        Some(file)
    }

    /// Returns this file with the settings and guarantees of a variant.
    pub(super) fn with_variant(&self, variant: &StoreVariant) -> StoreFile {
        let variant = variant.clone();
        let mut file = self.clone();
        file.start.command.extend(variant.args);
        file.values.extend(variant.values);
        let promises = &mut file.promises;
        promises.reads = variant.promises.reads.unwrap_or(promises.reads);
        promises.changes = variant.promises.changes.unwrap_or(promises.changes);
        promises
            .may_not_survive
            .extend(variant.promises.may_not_survive);
        file
    }
}

/// An alternative configuration of the store, expressed as overrides of the base configuration.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct StoreVariant {
    /// Arguments that are appended to the command of every node.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub args: Vec<String>,
    /// Overrides for the file's `values`.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub values: BTreeMap<String, String>,
    #[serde(skip_serializing_if = "VariantPromises::is_default")]
    pub promises: VariantPromises,
}

/// The guarantees that a variant overrides.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default, rename_all = "kebab-case")]
pub struct VariantPromises {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reads: Option<Reads>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub changes: Option<Changes>,
    /// Faults that the store may not survive, in addition to those that the file names.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub may_not_survive: BTreeMap<String, String>,
}

impl VariantPromises {
    fn is_default(&self) -> bool {
        *self == VariantPromises::default()
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub struct Start {
    /// The default binary: a name to look up in `PATH`, or a path relative to the file. If empty, the user must give one.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub program: String,
    pub command: Vec<String>,
    /// Arguments that are appended to the command of every node except the first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub others: Vec<String>,
    /// The commands of additional processes that belong to the node.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub beside: Vec<Vec<String>>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub env: BTreeMap<String, String>,
    /// The names that older releases have for some variables.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub older_env: BTreeMap<String, OlderVariable>,
    /// The minimum time that a node stays down after it exits, like a supervisor's restart delay.
    #[serde(
        default,
        skip_serializing_if = "Duration::is_zero",
        with = "duration_text"
    )]
    pub restarts_after: Duration,
    /// How long a new cluster may take to serve clients.
    #[serde(
        default = "default_start_timeout",
        skip_serializing_if = "is_default_start_timeout",
        with = "duration_text"
    )]
    pub timeout: Duration,
}

/// One request of a cluster's initialization.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct InitRequest {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ask: Option<NodeQuery>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub command: Option<Vec<String>>,
    /// Defines placeholders for the rest of the run, as JSON pointers into the response.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub names: BTreeMap<String, String>,
}

impl InitRequest {
    pub(super) fn lookup(&self) -> Lookup {
        Lookup {
            ask: self.ask.clone().unwrap_or_else(|| NodeQuery {
                command: self.command.clone(),
                ..NodeQuery::default()
            }),
            names: self.names.clone(),
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Joined {
    pub each: String,
    pub between: String,
    /// Whether to skip the first node when the template is expanded for each node.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub others: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub struct FileText {
    pub text: String,
    /// Written instead of `text` for every node except the first.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub others: Option<String>,
    /// Written instead of `text` if the cluster has a single node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub alone: Option<String>,
    /// Whether to write the file only before the first start, because the store modifies it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub once: bool,
    /// Whether the file is in the node's data directory instead of `{files}`. This implies `once`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub in_data: bool,
}

/// A request to a node, which is an HTTP request, a Redis command or a command that runs on this host.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NodeQuery {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub url: Option<String>,
    /// The body of a POST request. Without a body, the request is a GET.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub send: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub redis: Option<Vec<String>>,
    /// A command whose output is the response.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub command: Option<Vec<String>>,
    /// The port for `redis`. Defaults to the first port.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub port: Option<String>,
}

/// Pairs of strings that must be equal. A string that starts with `/` is a JSON pointer into the response.
pub type Pairs = BTreeMap<String, String>;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub struct Ready {
    pub ask: NodeQuery,
    /// Alternative sets of equality conditions. The node is ready if all conditions in at least one set hold.
    pub any: Vec<Pairs>,
}

impl Ready {
    /// Returns true if any readiness condition refers to the current leader through `{leader.id}`, `{leader.ip}` or one
    /// of its ports.
    pub(super) fn names_leader(&self) -> bool {
        let mut texts = self.any.iter().flatten();
        texts.any(|(left, right)| [left, right].iter().any(|text| text.contains("{leader.")))
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct LeaderQuery {
    pub ask: NodeQuery,
    /// The equality conditions under which the queried node is itself the leader.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub itself: Option<Pairs>,
    /// The equality conditions for a response that identifies the leader. They are evaluated with each node's
    /// placeholder values, and the node for which all of them hold is the leader.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub names: Option<Pairs>,
    /// A JSON pointer to a number that increases with each election. If nodes report different leaders, the report with
    /// the highest number is used.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub term: Option<String>,
}

/// The clients, which are either built in or provided by an adapter.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Clients {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub speaks: Option<Speaks>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub command: Option<Vec<String>>,
    /// The operations that the adapter supports, or those of a store that has only part of the Redis protocol.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub can: Vec<Can>,
    /// The port that clients use. Defaults to the first port.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub port: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Speaks {
    Redis,
    Nats,
    Etcd,
    Vault,
    Dynamo,
    S3,
    Sqs,
}

impl Speaks {
    pub(super) fn service(self) -> Option<Service> {
        match self {
            Speaks::Redis | Speaks::Nats | Speaks::Etcd | Speaks::Vault => None,
            Speaks::Dynamo => Some(Service::DynamoDb),
            Speaks::S3 => Some(Service::S3),
            Speaks::Sqs => Some(Service::Sqs),
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Can {
    Read,
    Write,
    Cas,
    /// Transactions that append to lists and read them.
    Txn,
    /// The remaining operations exist only in the Redis protocol.
    Swap,
    /// Counters, sets, hashes, sorted sets, expiry and commands with several keys.
    Objects,
    Streams,
}

/// The store's guarantees, including what it deliberately does not guarantee.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default, rename_all = "kebab-case")]
pub struct Promises {
    pub reads: Reads,
    pub changes: Changes,
    /// The faults or fault families that the store does not promise to survive, each with the reason.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub may_not_survive: BTreeMap<String, String>,
}

impl Promises {
    fn is_default(&self) -> bool {
        *self == Promises::default()
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Reads {
    /// Every read sees all writes that were acknowledged before it.
    #[default]
    Latest,
    /// Only reads on the leader see all acknowledged writes.
    LatestAtLeader,
    /// A former leader may return stale values until it learns of the new leader.
    LateAtFormerLeader,
    /// Any read may return a stale value.
    Late,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Changes {
    #[default]
    Anywhere,
    /// Nodes other than the leader reject writes.
    AtLeader,
}

/// How a store encrypts its disk.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub struct EncryptedBy {
    /// The value of `{encryption}` in other templates. It may use `{key}` and `{previous-key}`. Without encryption,
    /// `{encryption}` is empty. A store without this template always encrypts, and creates its own keys.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub text: Option<String>,
    /// The pattern of a file that a node removes while it starts with its next key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key_file: Option<String>,
    /// Rotates the key without a restart.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rotate: Option<Task>,
    /// Rewrites a node's data with its current key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reencrypt: Option<Task>,
    /// Whether a node can get its first key after it has stored plaintext.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub encrypts_existing_data: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub active_key: Option<ActiveKey>,
    /// The command that lists the ciphertexts in `{copy}`, which is a copy of a node's data directory.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub envelopes: Option<Vec<String>>,
    /// The placeholders from `[[init]]` or `[values]` whose values must not occur in data files or logs.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub secrets: Vec<String>,
}

/// The query for the version of the key that encrypts new data.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ActiveKey {
    pub ask: NodeQuery,
    /// A JSON pointer to the version.
    pub version: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Task {
    /// A query that runs before the task. Parts of its response become placeholders for the task.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub first: Option<Lookup>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ask: Option<NodeQuery>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub command: Option<Vec<String>>,
}

/// A query, and the placeholders that are extracted from its response.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Lookup {
    pub ask: NodeQuery,
    /// Maps each placeholder to a JSON pointer that selects its value in the response.
    pub names: BTreeMap<String, String>,
}

/// How members are added to and removed from a running cluster. Each change is sent to the leader.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub struct Members {
    /// Looks up a node in the member list. The lookup's placeholders are defined only if the node is a member.
    pub find: Lookup,
    /// Arguments that are appended to the command of a joining node.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub joins: Vec<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub add_learner: Option<Task>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub add_voter: Option<Task>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub promote: Option<Task>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub remove: Option<Task>,
}

impl Members {
    /// Returns the membership requests that the file defines, each with the change that it makes. Replacing a node
    /// combines several of them.
    pub fn requests(&self) -> impl Iterator<Item = (MemberChange, &Task)> {
        let all = [
            (MemberChange::AddLearner, &self.add_learner),
            (MemberChange::AddVoter, &self.add_voter),
            (MemberChange::Promote, &self.promote),
            (MemberChange::Remove, &self.remove),
        ];
        let all = all.into_iter();
        all.filter_map(|(change, task)| Some((change, task.as_ref()?)))
    }
}

fn five_seconds() -> Duration {
    Duration::from_secs(5)
}

fn default_start_timeout() -> Duration {
    START_TIMEOUT
}

fn is_default_start_timeout(timeout: &Duration) -> bool {
    *timeout == START_TIMEOUT
}
