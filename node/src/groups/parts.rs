//! Splits a command into single-key steps by group, and merges their replies.

use std::collections::BTreeMap;
use std::vec;

use bytes::Bytes;

use super::{DEFAULT_GROUP, Ranges};
use crate::command::{self, NOT_COVERED};
use crate::wire::step::Op;
use crate::wire::{Book, Command, Del, Exists, Replies, Reply, Step, command::Body, reply::Shape};

/// The steps of a command, by group.
pub(super) struct Parts {
    pub(super) steps: BTreeMap<u64, Vec<Step>>,
    /// The group of each single-key step, listed separately for each step of the original command.
    sub_ops: Vec<Vec<u64>>,
    is_batch: bool,
}

/// Splits a step into single-key steps. If there are several, the step's reply is the sum of their replies.
fn sub_ops(op: &Op) -> Vec<Op> {
    let one = |key: &Bytes| vec![key.clone()];
    let keys = command::keys(op).iter();
    match op {
        Op::Del(_) => keys.map(|key| Op::Del(Del { keys: one(key) })).collect(),
        Op::Exists(_) => keys
            .map(|key| Op::Exists(Exists { keys: one(key) }))
            .collect(),
        Op::Transfer(transfer) => {
            let book = |(key, pays): (&Bytes, bool)| {
                Op::Book(Book {
                    key: key.clone(),
                    amount: transfer.amount,
                    opening_balance: transfer.opening_balance,
                    pays,
                })
            };
            keys.zip([true, false]).map(book).collect()
        }
        op => vec![op.clone()],
    }
}

impl Parts {
    pub(super) fn of(command: &Command, ranges: &Ranges) -> Self {
        let mut parts = Parts {
            steps: BTreeMap::new(),
            sub_ops: Vec::new(),
            is_batch: matches!(command.body, Some(Body::Batch(_))),
        };
        for op in command::steps(command).iter().flat_map(|step| &step.op) {
            let mut groups = Vec::new();
            for sub_op in sub_ops(op) {
                let key = command::keys(&sub_op).first();
                let group = key.map_or(DEFAULT_GROUP, |key| ranges.group_of(key));
                let steps = parts.steps.entry(group).or_default();
                steps.push(Step { op: Some(sub_op) });
                groups.push(group);
            }
            parts.sub_ops.push(groups);
        }
        parts
    }

    /// Returns the group of the command's first key.
    pub(super) fn first_group(&self) -> u64 {
        let first = self.sub_ops.iter().flatten().next();
        first.copied().unwrap_or(DEFAULT_GROUP)
    }

    /// Returns the group if all keys belong to the same one.
    pub(super) fn only_group(&self) -> Option<u64> {
        (self.steps.len() < 2).then(|| self.first_group())
    }

    /// Merges the replies of the groups into the command's reply.
    pub(super) fn join(&self, replies: Vec<(u64, Replies)>) -> Reply {
        let mut replies: BTreeMap<u64, vec::IntoIter<Reply>> = replies
            .into_iter()
            .map(|(group, of)| (group, of.items.into_iter()))
            .collect();
        let mut join = |groups: &Vec<u64>| {
            let sub_replies = groups
                .iter()
                .filter_map(|group| replies.get_mut(group)?.next()?.shape);
            let shape = sub_replies.reduce(|sum, part| match (sum, part) {
                (Shape::Integer(sum), Shape::Integer(part)) => Shape::Integer(sum + part),
                (other, _) => other,
            });
            Reply { shape }
        };
        let mut items: Vec<Reply> = self.sub_ops.iter().map(&mut join).collect();
        if self.is_batch {
            Reply {
                shape: Some(Shape::Array(Replies { items })),
            }
        } else {
            items.pop().unwrap_or_default()
        }
    }
}

/// Converts the rejection of one single-key step into the reply for the whole command.
pub(super) fn refused(refusal: Reply) -> Reply {
    match &refusal.shape {
        Some(Shape::Error(text)) if text == NOT_COVERED => Reply {
            shape: Some(Shape::Integer(0)),
        },
        _ => refusal,
    }
}
