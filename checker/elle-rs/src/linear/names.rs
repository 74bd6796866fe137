//! The names of the models.

use std::fmt;
use std::str::FromStr;

use crate::levels::nearest;
use crate::transactions;

/// The name of a built-in model.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ModelName {
    /// A register with `read` and `write`.
    Register,
    /// A register with `read`, `write`, `cas` and `swap`.
    CasRegister,
    /// Transactions that read and write several registers.
    MultiRegister,
    /// A key-value map with `get`, `put`, `append`, `delete`, `cas` and `swap`.
    KvMap,
    /// A lock with `acquire` and `release`.
    Mutex,
    /// A set with `add`, `remove`, `contains` and `read`.
    Set,
    /// A counter with `add`, `inc`, `dec` and `read`.
    Counter,
    /// A first-in, first-out queue with `enqueue` and `dequeue`.
    FifoQueue,
    /// A queue with `enqueue` and `dequeue` that returns values in any order.
    UnorderedQueue,
    /// A queue with `enqueue` and `dequeue` that returns the greatest number first.
    PriorityQueue,
}

impl ModelName {
    /// All models.
    pub const ALL: [ModelName; 10] = [
        ModelName::Register,
        ModelName::CasRegister,
        ModelName::MultiRegister,
        ModelName::KvMap,
        ModelName::Mutex,
        ModelName::Set,
        ModelName::Counter,
        ModelName::FifoQueue,
        ModelName::UnorderedQueue,
        ModelName::PriorityQueue,
    ];

    /// Returns the name used on the command line and in certificates.
    pub fn name(self) -> &'static str {
        match self {
            ModelName::Register => "register",
            ModelName::CasRegister => "cas-register",
            ModelName::MultiRegister => "multi-register",
            ModelName::KvMap => "kv-map",
            ModelName::Mutex => "mutex",
            ModelName::Set => "set",
            ModelName::Counter => "counter",
            ModelName::FifoQueue => "fifo-queue",
            ModelName::UnorderedQueue => "unordered-queue",
            ModelName::PriorityQueue => "priority-queue",
        }
    }
}

impl fmt::Display for ModelName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// The error returned when parsing an unknown [`ModelName`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("unknown model {name:?}; expected one of {}", ModelName::ALL.map(ModelName::name).join(", "))]
pub struct UnknownModel {
    /// The unknown name.
    pub name: String,
}

impl UnknownModel {
    /// Suggests the models whose names contain the unknown name as a substring (three contain `queue`, for example). If
    /// there are none, suggests the most similar name.
    pub fn suggestions(&self) -> String {
        const CHARS_MIN: usize = 3;
        let name = self.name.to_ascii_lowercase();
        let has_it = |known: &&str| name.len() >= CHARS_MIN && known.contains(&name);
        let names = ModelName::ALL.into_iter().map(ModelName::name);
        let found: Vec<&str> = names.filter(has_it).collect();
        match &found[..] {
            [] => self.nearest().to_owned(),
            [one] => (*one).to_owned(),
            [others @ .., last] => format!("{} or {last}", others.join(", ")),
        }
    }

    /// Returns the most similar name among the linearizability and transaction models.
    pub fn nearest(&self) -> &'static str {
        let of_transactions = self
            .name
            .parse::<transactions::Model>()
            .err()
            .map(|error| error.nearest);
        let names = ModelName::ALL.into_iter().map(ModelName::name);
        nearest(&self.name, names.chain(of_transactions))
    }
}

impl FromStr for ModelName {
    type Err = UnknownModel;

    fn from_str(name: &str) -> Result<Self, UnknownModel> {
        let known = ModelName::ALL
            .into_iter()
            .find(|model| model.name() == name);
        known.ok_or_else(|| UnknownModel {
            name: name.to_owned(),
        })
    }
}
