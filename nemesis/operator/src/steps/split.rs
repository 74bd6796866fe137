//! The `split` step: splits a key range in two. It is not undone.

use async_trait::async_trait;
use keyquake_nemesis::{Context, Fault, FaultKind, Field, Target, Targets};
use toml::Table;

use super::{ResolvedEntry, Supervision};
use crate::operator::RaftGroups;

pub static SPLIT: FaultKind = FaultKind {
    name: "split",
    does: "splits the key range that contains `key`, so that a new range starts at that key",
    proves: "the store lists the new range among its key ranges",
    holds_nodes: false,
    targets: Targets {
        fits: |target| *target == Target::Leader,
        all: "\"leader\"",
        defaults_to_leader: true,
        ..Targets::NODES
    },
    fields: &[Field::of::<String>("key")],
    describe: |details| key(details).map(|key| format!("at {key}")),
    ..FaultKind::STEP
};

fn key(details: &Table) -> Result<&str, String> {
    let key = details.get("key").and_then(|key| key.as_str());
    key.filter(|key| !key.is_empty()).ok_or_else(|| {
        "missing field `key`: the first key of the new range, such as \"kq-1-b\"".to_owned()
    })
}

struct SplitStep<'a> {
    groups: &'a dyn RaftGroups,
    key: String,
    nodes: Vec<u16>,
}

pub(super) fn make<'a>(
    supervision: &'a Supervision<'a>,
    entry: ResolvedEntry<'_>,
) -> Result<Box<dyn Fault + 'a>, String> {
    Ok(Box::new(SplitStep {
        groups: supervision.groups()?,
        key: key(&entry.planned.details)?.to_owned(),
        nodes: entry.nodes,
    }))
}

#[async_trait]
impl Fault for SplitStep<'_> {
    fn nodes(&self) -> Vec<u16> {
        self.nodes.clone()
    }

    async fn apply(&mut self, _: &Context<'_>) -> Result<String, String> {
        self.groups.split(&self.key).await
    }

    async fn check(&mut self, _: &Context<'_>) -> Result<String, String> {
        Ok("the split completed".to_owned())
    }

    async fn heal(&mut self, _: &Context<'_>) -> Result<String, String> {
        Ok("nothing to undo".to_owned())
    }
}
