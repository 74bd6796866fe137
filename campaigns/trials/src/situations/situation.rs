//! The definition of a situation.

use keyquake_plan::generate::{Aim, TrialKind, kinds};
use keyquake_systems::StoreFacts;

use super::clients::ClientEvents;
use super::cluster::ClusterEvents;
use super::need::Need;
use super::tally::SituationCount;

pub struct Situation {
    /// The name in ledgers and JSON summaries, which must never change.
    pub id: String,
    pub title: String,
    pub needs: Vec<Need>,
    /// The kind of trial that aims at the situation. It counts in a trial of any kind.
    pub kind: &'static TrialKind,
    /// The argument for that kind, if it can aim at several events.
    pub aim: Option<Aim>,
    pub(super) counter: Counter,
}

/// Counts a situation in one of the two kinds of evidence.
pub(super) enum Counter {
    Cluster(Box<dyn Fn(&ClusterEvents) -> SituationCount + Send + Sync>),
    Clients(Box<dyn Fn(&ClientEvents) -> SituationCount + Send + Sync>),
}

pub(super) fn cluster(
    count: impl Fn(&ClusterEvents) -> SituationCount + Send + Sync + 'static,
) -> Counter {
    Counter::Cluster(Box::new(count))
}

pub(super) fn clients(
    count: impl Fn(&ClientEvents) -> SituationCount + Send + Sync + 'static,
) -> Counter {
    Counter::Clients(Box::new(count))
}

pub(super) fn row(
    id: &str,
    title: &str,
    needs: &[Need],
    kind: &'static TrialKind,
    counter: Counter,
) -> Situation {
    Situation {
        id: id.to_owned(),
        title: title.to_owned(),
        needs: needs.to_vec(),
        kind,
        aim: None,
        counter,
    }
}

impl Situation {
    pub(super) fn with_aim(self, aim: Aim) -> Situation {
        Situation {
            aim: Some(aim),
            ..self
        }
    }

    /// Returns whether a plan causes the situation directly. A bug can cause the others, such as a change of the leader
    /// or a refused start.
    pub fn is_caused_by_plan(&self) -> bool {
        matches!(self.counter, Counter::Cluster(_)) && self.kind != &kinds::GUARDS
    }

    pub fn applies_to(&self, store: &StoreFacts) -> bool {
        self.needs.iter().all(|need| need.is_supported(store))
    }
}
