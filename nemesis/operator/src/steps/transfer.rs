//! `transfer`: leadership handed to a node. A step: it stays until another node is elected.

use async_trait::async_trait;
use keyquake_nemesis::{Context, Fault, FaultKind, Field, PlannedFault, Target, Targets};
use keyquake_record::{OutcomeFacts, StepSubject};
use keyquake_rollout::{Outcome, Step};

use super::outcome::OutcomeSubject;
use super::{EXPECT, ResolvedEntry, Supervision};
use crate::rollout::Expect;

pub static TRANSFER: FaultKind = FaultKind {
    name: "transfer",
    does: "hands the leadership to a node (`follower` or one by name); with `group`, that of this Raft group",
    proves: "the node says itself that it leads",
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

/// The Raft group that a `transfer` is about; 1 for all other entries.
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
        let to = *self.nodes.first().ok_or("there is no node to hand it to")?;
        let name = context.run.cluster.id(to);
        let (step, group) = (Step::Transfer { to }, self.group);
        let rule = context.rollout.rule(&step, &self.expect);
        let answer = if group == 1 {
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
            context.outcome(&rule, about, &answer.outcome, &answer.evidence);
        }
        // The model of the rollout knows the first group only.
        if group == 1 {
            context.observe(&step, answer.outcome.clone(), Default::default());
        }
        match answer.outcome {
            Outcome::Accepted => Ok(format!(
                "leadership was handed to {name}: {}",
                answer.evidence
            )),
            outcome => Err(format!("{outcome}: {}", answer.evidence)),
        }
    }

    async fn check(&mut self, _: &Context<'_>) -> Result<String, String> {
        Ok("it led".to_owned())
    }

    async fn heal(&mut self, _: &Context<'_>) -> Result<String, String> {
        Ok("nothing to undo: the next election decides".to_owned())
    }
}
