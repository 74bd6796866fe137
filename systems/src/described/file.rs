//! The file that describes a store: format 1.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use keyquake_operator::MemberChange;
use serde::{Deserialize, Serialize};

use crate::aws::Service;
use crate::duration_text;

/// The version of the format that is read here.
pub(super) const FORMAT: u32 = 1;

/// Texts may have `{names}`: [`super::names`] has all of them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub struct StoreFile {
    pub format: u32,
    pub name: String,
    /// The store in a few words, for the help.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub about: String,
    /// Where the commands of adapters run: the folder of the file.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub folder: Option<PathBuf>,
    /// The names of a node's ports.
    pub ports: Vec<String>,
    /// How long after a fault operations may still fail.
    #[serde(default = "five_seconds", with = "duration_text")]
    pub recovers_within: Duration,
    /// How long a node may take no part in a failover after it was paused, slowed, or given a wrong clock.
    #[serde(
        default,
        with = "duration_text",
        skip_serializing_if = "Duration::is_zero"
    )]
    pub stall_recovery: Duration,
    pub start: Start,
    /// Texts that are made of all nodes.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub all: BTreeMap<String, Joined>,
    /// Files that a node needs at its start, by name.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub files: BTreeMap<String, FileText>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ready: Option<Ready>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub leader: Option<LeaderQuestion>,
    pub clients: Clients,
    #[serde(default, skip_serializing_if = "Promises::is_default")]
    pub promises: Promises,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub encryption: Option<EncryptedBy>,
    /// Work that an operator does on a running node, by name: `compact`, `defragment`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub tasks: BTreeMap<String, Task>,
    /// How members are added and removed, if the store can do that.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub members: Option<Members>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub struct Start {
    /// The program that is looked for on the `PATH` if none is given.
    pub program: String,
    pub command: Vec<String>,
    /// Added to the command of all nodes but the first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub others: Vec<String>,
    /// Commands of further processes that belong to the node.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub beside: Vec<Vec<String>>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub env: BTreeMap<String, String>,
    /// How long a node that has ended stays down at least, as under a supervisor that waits.
    #[serde(
        default,
        skip_serializing_if = "Duration::is_zero",
        with = "duration_text"
    )]
    pub restarts_after: Duration,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Joined {
    pub each: String,
    pub between: String,
    /// Leaves the first node out.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub others: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct FileText {
    pub text: String,
    /// Written for all nodes but the first in place of `text`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub others: Option<String>,
    /// Written in place of `text` if the cluster has a single node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub alone: Option<String>,
    /// Whether the store changes the file itself, so that it is written before the first start only.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub once: bool,
}

/// A question to a node: over HTTP, or as a command of Redis' protocol.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Question {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub url: Option<String>,
    /// The body of a POST; without one it is a GET.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub send: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub redis: Option<Vec<String>>,
    /// The port for `redis`; by default the first one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub port: Option<String>,
}

/// Pairs that must be the same. A text with `/` in front is looked up in the answer (a JSON pointer).
pub type Pairs = BTreeMap<String, String>;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub struct Ready {
    pub ask: Question,
    /// The node is ready if all pairs of one group are the same.
    pub any: Vec<Pairs>,
}

impl Ready {
    /// Whether a text has the name of the present leader: `{leader.id}`, `{leader.ip}`, or one of its ports.
    pub(super) fn names_leader(&self) -> bool {
        let mut texts = self.any.iter().flatten();
        texts.any(|(left, right)| [left, right].iter().any(|text| text.contains("{leader.")))
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct LeaderQuestion {
    pub ask: Question,
    /// The asked node leads if all pairs are the same.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub itself: Option<Pairs>,
    /// The answer names the leader: the node with the names for which all pairs are the same.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub names: Option<Pairs>,
    /// The place of a number that grows with each election: the highest counts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub term: Option<String>,
}

/// The clients: built in, or a program.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Clients {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub speaks: Option<Speaks>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub command: Option<Vec<String>>,
    /// The operations of an adapter.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub can: Vec<Can>,
    /// The port that clients use; by default the first one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub port: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Speaks {
    Redis,
    Nats,
    Etcd,
    Dynamo,
    S3,
    Sqs,
}

impl Speaks {
    pub(super) fn service(self) -> Option<Service> {
        match self {
            Speaks::Redis | Speaks::Nats | Speaks::Etcd => None,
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
    /// Appends to lists and reads of them in one transaction.
    Txn,
}

/// What the store does not promise by design.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Promises {
    pub reads: Reads,
    pub changes: Changes,
}

impl Promises {
    fn is_default(&self) -> bool {
        *self == Promises::default()
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Reads {
    /// Each read sees all writes that were acknowledged before it.
    #[default]
    Latest,
    /// Only the leader's reads do.
    LatestAtLeader,
    /// A node that has led may give an older value until it hears of the next leader.
    LateAtFormerLeader,
    /// A read may give an older value.
    Late,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Changes {
    #[default]
    Anywhere,
    /// The other nodes refuse them.
    AtLeader,
}

/// How a store encrypts its disk.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct EncryptedBy {
    /// Stands for `{encryption}` in other texts, and has `{key}` and `{previous-key}`. Without encryption nothing does.
    pub text: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Task {
    /// Asked before the task: parts of the answer are names for it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub first: Option<Lookup>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ask: Option<Question>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub command: Option<Vec<String>>,
}

/// A question, and the names for parts of its answer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Lookup {
    pub ask: Question,
    /// By name: the place in the answer (a JSON pointer).
    pub names: BTreeMap<String, String>,
}

/// How members are added to a running cluster, and removed from it. The leader is asked for each change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub struct Members {
    /// Finds a node among the members: its names are there for a member only.
    pub find: Lookup,
    /// Added to the command of a node that joins.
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
    /// The requests for changes, with their names in the file. Nodes are replaced by several of them.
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
