//! Determines whether the blocks of a register can be totally ordered, and finds the order.
//!
//! Block `a` must precede block `b` if and only if some operation of `a` finishes before some operation of `b`
//! starts, that is, if `a.finish < b.start`. A shortest cycle of "must precede" has length two. In a longer shortest
//! cycle, each block would finish before the block two positions later starts, so `finish` would decrease all the way
//! around. It is therefore enough to check pairs.
//!
//! The *zone* of a block is the interval between its `finish` and its `start`. It is *forward* if `finish < start`,
//! and *backward* otherwise. A pair conflicts if and only if two forward zones overlap, or a backward zone lies
//! inside a forward zone.
//!
//! If no pair conflicts, sorting by `min(finish, start)` respects "must precede". Suppose that `a.finish < b.start`:
//!
//! - If both are forward, the zones are disjoint, so `a.finish < b.finish`.
//! - If only `a` is forward, the sort keys are `a.finish` and `b.start`.
//! - If only `b` is forward, the absence of a conflict implies `a.start < b.finish`.
//! - If both are backward, `a.start < a.finish < b.start`.

use super::blocks::{Block, Cause, Clusters, Id, NONE};
use super::register::Operation;
use crate::linear::model::Time;
use crate::sort::sort_by_number;

/// Sorts the blocks, or returns two that conflict.
pub(super) fn order(
    operations: &[Operation],
    clusters: &Clusters,
    mut blocks: Vec<Block>,
) -> Result<Vec<Block>, Cause> {
    let crossed = |a: &Block, b: &Block| crossed(operations, clusters, a, b);
    sort_by_number(&mut blocks, |block| block.rank().into());
    // Sorting by rank sorts the forward blocks by finish time, so any overlap is between neighbors.
    let mut forward: Option<&Block> = None;
    for block in blocks.iter().filter(|block| block.finish < block.start) {
        if let Some(before) = forward
            && block.finish < before.start
        {
            return Err(crossed(before, block));
        }
        forward = Some(block);
    }
    let mut forward: Option<&Block> = None;
    for block in &blocks {
        if block.finish < block.start {
            forward = Some(block);
        } else if let Some(around) = forward
            && block.finish < around.start
        {
            return Err(crossed(around, block));
        }
    }
    Ok(blocks)
}

/// Selects the four operations that demonstrate a conflict between two blocks. If several operations of one block
/// started after an operation of the other had finished, picks the first of them in the block's order, because the
/// later ones conflict only as a consequence.
fn crossed(operations: &[Operation], clusters: &Clusters, a: &Block, b: &Block) -> Cause {
    let first_after = |block: &Block, timestamp: Time| {
        let mut at = block.head;
        let mut rank = vec![NONE; clusters.clusters.len()];
        for index in 0.. {
            if at == NONE {
                break;
            }
            rank[at as usize] = index;
            at = clusters.clusters[at as usize].next;
        }
        (0..)
            .zip(operations)
            .filter(|(_, operation)| operation.start > timestamp)
            .filter_map(|(id, operation): (Id, _)| {
                let cluster = clusters.of_operation[id as usize];
                let rank = *rank.get(cluster as usize)?;
                (rank != NONE).then_some((rank, operation.puts().is_none(), id))
            })
            .min()
            .map_or(block.last, |(_, _, id)| id)
    };
    Cause::Crossed {
        a_first: a.first,
        b_last: first_after(b, a.finish),
        b_first: b.first,
        a_last: first_after(a, b.finish),
    }
}

pub(super) fn witness(operations: &[Operation], clusters: &Clusters, blocks: &[Block]) -> Vec<Id> {
    let mut positions = vec![0; clusters.clusters.len()];
    let mut total = 0;
    for block in blocks {
        let mut at = block.head;
        while at != NONE {
            let cluster = &clusters.clusters[at as usize];
            positions[at as usize] = total;
            total += cluster.reads as usize + usize::from(cluster.writer != NONE);
            at = cluster.next;
        }
    }
    let mut witness = vec![NONE; total];
    for (cluster, positions) in clusters.clusters.iter().zip(&mut positions) {
        if cluster.writer != NONE {
            witness[*positions] = cluster.writer;
            *positions += 1;
        }
    }
    for (id, &cluster) in clusters.of_operation.iter().enumerate() {
        if cluster != NONE && operations[id].puts().is_none() {
            let positions = &mut positions[cluster as usize];
            witness[*positions] = id as Id;
            *positions += 1;
        }
    }
    witness
}
