//! The `transfer` step: transfers leadership to a node, which remains the leader until the next election.

use async_trait::async_trait;
use keyquake_nemesis::{Context, Fault, FaultKind, Field, PlannedFault, Target, Targets};
use keyquake_record::{OutcomeFacts, StepSubject};
use keyquake_rollout::{Outcome, Step};

use super::outcome::OutcomeSubject;
use super::{EXPECT, ResolvedEntry, Supervision};
use crate::maintenance::transfer::NAME;
use crate::rollout::Expect;

pub static TRANSFER: FaultKind = FaultKind {
    name: NAME,
    does: "transfers leadership to a node (`follower` or a named node); `group` selects the Raft group",
    proves: "the node reports that it is the leader",
    nodes_min: 2,
    holds_nodes: false,
    targets: Targets {
        fits: |target| target.is_one_node() && *target != Target::Leader,
        all: "\"follower\" or one node",
        ..Targets::NODES
    },
    fields: &[Field::of::<u16>("group"), EXPECT],
    describe: |details| {
        let group = details.get("group");
        Ok(group.map_or_else(String::new, |group| format!("of group {group}")))
    },
    ..FaultKind::STEP
};

/// Returns the Raft group of a `transfer` entry, or 1 for any other entry.
pub fn transferred_group(planned: &PlannedFault) -> u16 {
    let group = planned
        .details
        .get("group")
        .filter(|_| planned.kind == &TRANSFER);
    let group = group.and_then(|group| group.as_integer()?.try_into().ok());
    group.unwrap_or(1)
}

struct TransferStep<'a> {
    supervision: &'a Supervision<'a>,
    nodes: Vec<u16>,
    group: u16,
    expect: Expect,
}

pub(super) fn make<'a>(
    supervision: &'a Supervision<'a>,
    entry: ResolvedEntry<'_>,
) -> Result<Box<dyn Fault + 'a>, String> {
    let expect = Expect::of(entry.planned);
    let nodes = entry.nodes;
    Ok(Box::new(TransferStep {
        supervision,
        nodes,
        group: transferred_group(entry.planned),
        expect,
    }))
}

#[async_trait]
impl Fault for TransferStep<'_> {
    fn nodes(&self) -> Vec<u16> {
        self.nodes.clone()
    }

    async fn apply(&mut self, context: &Context<'_>) -> Result<String, String> {
        let context = &self.supervision.at(context);
        let to = *self.nodes.first().ok_or("the step has no target node")?;
        let name = context.run.cluster.id(to);
        let (step, group) = (Step::Transfer { to }, self.group);
        let rule = context.rollout.rule(&step, &self.expect);
        let response = if group == 1 {
            context.operator.transfer(to).await
        } else {
            let (groups, keeper) = (self.supervision.groups()?, self.supervision.keeper);
            keeper.note_moved(group);
            groups.transfer(group, to).await
        };
        if let Some(rule) = rule {
            let about = OutcomeSubject {
                facts: OutcomeFacts::of(StepSubject::transfer(name), None),
                node: None,
                expected: &rule.outcomes,
            };
            context.outcome(&rule, about, &response.outcome, &response.evidence);
        }
        // The rollout model only covers the first group.
        if group == 1 {
            context.observe(&step, response.outcome.clone(), Default::default());
        }
        match response.outcome {
            Outcome::Accepted => Ok(format!(
                "leadership was transferred to {name}: {}",
                response.evidence
            )),
            outcome => Err(format!("{outcome}: {}", response.evidence)),
        }
    }

    async fn check(&mut self, _: &Context<'_>) -> Result<String, String> {
        Ok("the node became leader".to_owned())
    }

    async fn heal(&mut self, _: &Context<'_>) -> Result<String, String> {
        Ok("nothing to undo: the node leads until the next election".to_owned())
    }
}
