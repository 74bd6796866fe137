//! The names of the models.

use std::fmt;
use std::str::FromStr;

use crate::levels::nearest;
use crate::linear;

/// A workload, and the property that it checks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Model {
    /// An element that was acknowledged or observed in a set is never permanently lost.
    SetFull,
    /// Every value that is enqueued is dequeued at least once.
    TotalQueue,
    /// No ID is generated twice.
    UniqueIds,
    /// The last read of a set contains every element that was added.
    EventualSet,
    /// The last read of a counter includes all additions.
    EventualCounter,
    /// Each read of a counter includes all earlier additions.
    CounterBounds,
    /// Messages sent to logs are polled in order, exactly once.
    Kafka,
    /// Rows that one process inserts become visible in insertion order.
    Sequential,
    /// A read that returns a row also returns all rows written before it.
    Comments,
    /// Of two inserts that each first check for the other's row, at most one succeeds.
    AdyaG2,
    /// Registers are causally consistent.
    Causal,
}

impl Model {
    /// All models.
    pub const ALL: &'static [Model] = &[
        Model::SetFull,
        Model::TotalQueue,
        Model::UniqueIds,
        Model::EventualSet,
        Model::EventualCounter,
        Model::CounterBounds,
        Model::Kafka,
        Model::Sequential,
        Model::Comments,
        Model::AdyaG2,
        Model::Causal,
    ];

    /// Returns the name used on the command line and in certificates.
    pub const fn name(self) -> &'static str {
        match self {
            Model::SetFull => "set-full",
            Model::TotalQueue => "total-queue",
            Model::UniqueIds => "unique-ids",
            Model::EventualSet => "eventual-set",
            Model::EventualCounter => "eventual-counter",
            Model::CounterBounds => "counter-bounds",
            Model::Kafka => "kafka",
            Model::Sequential => "sequential",
            Model::Comments => "comments",
            Model::AdyaG2 => "adya-g2",
            Model::Causal => "causal",
        }
    }

    /// Returns whether `add` inserts an element into a set.
    pub(crate) fn is_set(self) -> bool {
        matches!(self, Model::SetFull | Model::EventualSet)
    }

    /// Returns whether the model's objects have a numeric initial value.
    pub fn has_initial(self) -> bool {
        matches!(
            self,
            Model::EventualCounter | Model::CounterBounds | Model::Causal
        )
    }
}

impl fmt::Display for Model {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.name())
    }
}

/// The error returned when parsing an unknown [`Model`] name.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("unknown workload \"{name}\"; did you mean {nearest}?")]
#[non_exhaustive]
pub struct UnknownModel {
    /// The unknown name.
    pub name: String,
    /// The most similar name among the models of all kinds.
    pub nearest: &'static str,
}

impl FromStr for Model {
    type Err = UnknownModel;

    fn from_str(name: &str) -> Result<Model, UnknownModel> {
        let known = Model::ALL.iter().find(|model| model.name() == name);
        known.copied().ok_or_else(|| {
            let name = name.to_owned();
            let other = linear::UnknownModel { name: name.clone() }.nearest();
            let names = Model::ALL.iter().map(|model| model.name());
            UnknownModel {
                nearest: nearest(&name, [other].into_iter().chain(names)),
                name,
            }
        })
    }
}
