//! Groups the operations on a register into clusters and blocks. The values that the operations wrote and read force
//! the members of each group to be adjacent in any linearization.
//!
//! A *cluster* consists of the single write of a value and all reads of that value. An update that observed `a` and
//! wrote `b` links the cluster of `b` directly after the cluster of `a`. The resulting chains are *blocks*, and the
//! order within a block is fixed. This follows Gibbons and Korach (1997), extended with chains of updates.

use rustc_hash::FxHashMap;

use super::register::{BEGINNING, Effect, Operation};
use crate::history::Value;
use crate::linear::model::Time;

/// The index of an operation on the register, or of a cluster.
pub(super) type Id = u32;
pub(super) const NONE: Id = u32::MAX;

/// The cluster of the initial `nil`, which has no writer.
pub(super) const NIL: Id = 0;

/// The reason why no linearization exists, or why the values are not enough to decide.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Cause {
    /// `observer` read a value that no operation could have written.
    Unwritten { observer: Id, value: Value },
    /// Two updates both replaced the same value.
    ReplacedTwice { first: Id, second: Id },
    /// These updates form a cycle in which each replaced a value that another wrote.
    Circle { updates: Vec<Id> },
    /// The values require `first` to precede `then`, but `then` completed before `first` started.
    Backwards { first: Id, then: Id },
    /// Two blocks must each precede the other, because `a_first` completed before `b_last` started, and `b_first`
    /// completed before `a_last` started.
    Crossed {
        a_first: Id,
        b_last: Id,
        b_first: Id,
        a_last: Id,
    },
    /// A read returned a value that was written twice, so it may have observed either write.
    Ambiguous { value: Value },
}

/// The operation that wrote a value. It is the only writer unless `many` is set.
#[derive(Clone, Copy)]
struct Writer {
    operation: Id,
    /// The cluster of the value, or `NONE` as long as the writer is indeterminate and no read shows that it took
    /// effect.
    cluster: Id,
    many: bool,
}

/// The writer and readers of one value, and a link to the value that replaced it in an update.
pub(super) struct Cluster {
    /// The operation that wrote the value, or `NONE` for the initial `nil`.
    pub writer: Id,
    /// The cluster that is linked directly after this one.
    pub next: Id,
    glued: bool,
    pub reads: u32,
    /// The read that finished first, and the read that started last.
    read_first: Id,
    read_last: Id,
}

/// A chain of clusters.
pub(super) struct Block {
    pub head: Id,
    /// The operation that finished first (`NONE` for the initial `nil`), and its finish time.
    pub first: Id,
    pub finish: Time,
    /// The operation that started last, and its start time.
    pub last: Id,
    pub start: Time,
}

/// All clusters of a register, and the cluster of each operation.
pub(super) struct Clusters {
    pub clusters: Vec<Cluster>,
    /// The cluster of each operation, or `NONE` if the operation is omitted. Failed compare-and-sets are omitted, and
    /// so are indeterminate writes that no read observed.
    pub of_operation: Vec<Id>,
}

/// Groups operations into clusters, and links the clusters that updates connect.
pub(super) fn clusters(operations: &[Operation]) -> Result<Clusters, Cause> {
    let mut clusters = vec![Cluster::new(NONE)];
    let mut of_operation = vec![NONE; operations.len()];
    let mut writers = writers(operations, &mut clusters, &mut of_operation);
    let mut ambiguous = None;

    // For every value that was read, its writer must have taken effect. If that writer is an indeterminate
    // compare-and-set, it observed its expected value, so the writer of that value must have taken effect too. The
    // worklist computes the smallest such set of writers.
    let mut waiting: Vec<(Id, Value)> = Vec::new();
    for (id, operation) in operations.iter().enumerate() {
        let seen = match operation.effect {
            Effect::Read { value } => value,
            Effect::Update { old, .. } if !operation.is_pending() => old,
            _ => None,
        };
        waiting.extend(seen.map(|value| (id as Id, value)));
        while let Some((observer, value)) = waiting.pop() {
            let Some(writer) = writers.get_mut(&value) else {
                return Err(Cause::Unwritten { observer, value });
            };
            if writer.many {
                ambiguous = Some(Cause::Ambiguous { value });
            } else if writer.cluster == NONE {
                writer.cluster = clusters.len() as Id;
                clusters.push(Cluster::new(writer.operation));
                of_operation[writer.operation as usize] = writer.cluster;
                if let Effect::Update { old: Some(old), .. } =
                    operations[writer.operation as usize].effect
                {
                    waiting.push((writer.operation, old));
                }
            }
        }
    }
    if let Some(cause) = ambiguous {
        return Err(cause);
    }

    let mut clusters = Clusters {
        clusters,
        of_operation,
    };
    glue(operations, &writers, &mut clusters)?;
    Ok(clusters)
}

/// Adds reads to their clusters. For each update, links the cluster of the old value to the cluster of the new value.
fn glue(
    operations: &[Operation],
    writers: &FxHashMap<Value, Writer>,
    into: &mut Clusters,
) -> Result<(), Cause> {
    let Clusters {
        clusters,
        of_operation,
    } = into;
    let cluster_of = |seen: Option<Value>| match seen {
        None => NIL,
        Some(value) => writers.get(&value).map_or(NONE, |writer| writer.cluster),
    };
    for (id, operation) in operations.iter().enumerate() {
        match operation.effect {
            Effect::Read { value } => {
                let cluster = cluster_of(value);
                of_operation[id] = cluster;
                clusters[cluster as usize].add_read(operations, id as Id);
            }
            Effect::Update { old, .. } if of_operation[id] != NONE => {
                let before = cluster_of(old);
                let after = of_operation[id];
                if before == after {
                    let updates = vec![id as Id];
                    return Err(Cause::Circle { updates });
                }
                let replaced = std::mem::replace(&mut clusters[before as usize].next, after);
                if replaced != NONE {
                    return Err(Cause::ReplacedTwice {
                        first: clusters[replaced as usize].writer,
                        second: id as Id,
                    });
                }
                clusters[after as usize].glued = true;
            }
            _ => {}
        }
    }
    Ok(())
}

fn writers(
    operations: &[Operation],
    clusters: &mut Vec<Cluster>,
    of_operation: &mut [Id],
) -> FxHashMap<Value, Writer> {
    let mut writers: FxHashMap<Value, Writer> = FxHashMap::default();
    for (id, operation) in operations.iter().enumerate() {
        let Some(value) = operation.puts() else {
            continue;
        };
        let id = id as Id;
        let mut cluster = NONE;
        if !operation.is_pending() {
            cluster = clusters.len() as Id;
            clusters.push(Cluster::new(id));
            of_operation[id as usize] = cluster;
        }
        writers
            .entry(value)
            .and_modify(|writer| writer.many = true)
            .or_insert(Writer {
                operation: id,
                cluster,
                many: false,
            });
    }
    writers
}

impl Cluster {
    fn new(writer: Id) -> Self {
        Cluster {
            writer,
            next: NONE,
            glued: false,
            reads: 0,
            read_first: NONE,
            read_last: NONE,
        }
    }

    fn add_read(&mut self, operations: &[Operation], read: Id) {
        let time = |id: Id| &operations[id as usize];
        self.reads += 1;
        if self.read_first == NONE || time(read).finish < time(self.read_first).finish {
            self.read_first = read;
        }
        if self.read_last == NONE || time(read).start > time(self.read_last).start {
            self.read_last = read;
        }
    }
}

/// Builds the blocks, and checks the forced order within each block against real time.
pub(super) fn blocks(operations: &[Operation], clusters: &[Cluster]) -> Result<Vec<Block>, Cause> {
    let mut blocks = Vec::new();
    let mut walked = 0;
    for (head, cluster) in clusters.iter().enumerate() {
        if !cluster.glued {
            blocks.push(block(operations, clusters, head as Id, &mut walked)?);
        }
    }
    if walked < clusters.len() {
        return Err(circle(clusters, &blocks));
    }
    Ok(blocks)
}

/// Walks a chain of clusters, and checks that no later operation finished before an earlier one started.
fn block(
    operations: &[Operation],
    clusters: &[Cluster],
    head: Id,
    walked: &mut usize,
) -> Result<Block, Cause> {
    let mut block = Block {
        head,
        first: NONE,
        finish: Time::MAX,
        last: NONE,
        start: BEGINNING,
    };
    if head == NIL {
        block.finish = BEGINNING;
    }
    let mut at = head;
    while at != NONE {
        let cluster = &clusters[at as usize];
        *walked += 1;
        block.follow(operations, cluster.writer, cluster.writer)?;
        block.follow(operations, cluster.read_first, cluster.read_last)?;
        at = cluster.next;
    }
    Ok(block)
}

impl Block {
    /// Extends the block with a group of operations, of which `first` finishes first and `last` starts last. Fails if
    /// `first` finished before an operation already in the block started.
    fn follow(&mut self, operations: &[Operation], first: Id, last: Id) -> Result<(), Cause> {
        if first == NONE {
            return Ok(());
        }
        let finish = operations[first as usize].finish;
        if finish < self.start {
            return Err(Cause::Backwards {
                first: self.last,
                then: first,
            });
        }
        if finish < self.finish {
            (self.first, self.finish) = (first, finish);
        }
        let start = operations[last as usize].start;
        if start > self.start {
            (self.last, self.start) = (last, start);
        }
        Ok(())
    }

    /// Returns the sort key of the block. If any valid order of the blocks exists, sorting by this key produces one
    /// (see [`super::zones`]).
    pub fn rank(&self) -> Time {
        self.finish.min(self.start)
    }
}

/// Finds a cycle of clusters. A cluster that is not in any block belongs to a chain without a head, and such a chain is
/// a cycle.
fn circle(clusters: &[Cluster], blocks: &[Block]) -> Cause {
    let mut seen = vec![false; clusters.len()];
    for block in blocks {
        let mut at = block.head;
        while at != NONE {
            seen[at as usize] = true;
            at = clusters[at as usize].next;
        }
    }
    let mut updates = Vec::new();
    let mut at = seen.iter().position(|&seen| !seen).unwrap_or(0);
    while !seen[at] {
        seen[at] = true;
        updates.push(clusters[at].writer);
        at = clusters[at].next as usize;
    }
    Cause::Circle { updates }
}
