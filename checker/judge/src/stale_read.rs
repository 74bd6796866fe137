//! Determines which node served a stale read, and how stale the value was.

use std::collections::BTreeMap;

use elle_rs::history::{Action, FaultStep, Key, Value, words};
use keyquake_invariants::Anomaly;
use keyquake_record::{
    FindingFacts, Leadership, Location, ReaderRole, Timeline, Violation, changes, counted,
};
use keyquake_rollout::Outcome;

use crate::run::{Operation, Run, seconds};

/// How long after its election a leader is considered new, and how long after its healing a fault is considered recent.
const NEW_NS: u64 = 2_000_000_000;
/// The name of the step that calls the admin API.
const ADMIN_STEP: &str = "admin";
/// The maximum lag of a healthy follower.
const LAG_NS: u64 = 50_000_000;
const LAG_WRITES: usize = 2;
/// The name that `elle-rs` gives to two updates that replace the same value.
pub(crate) const LOST_UPDATE: &str = "lost-update";
/// The mechanism reported for a stale read that is within the lag of a healthy follower.
pub const REPLICA_LAG: &str = "replica lag";

/// A read of a value that had been overwritten before the read started.
pub(crate) struct StaleRead {
    node: u16,
    responded_ns: u64,
    /// A lower bound on the time since the value was overwritten.
    behind_ns: u64,
    /// A lower bound on the number of acknowledged writes that the read missed.
    writes: usize,
    /// The names of the faults that were active at the time of the response, or shortly before.
    faults: Vec<String>,
}

/// Returns the stale reads among the register violations, by key. Those that turn out to be lost updates are renamed.
pub(crate) fn find(
    run: &Run<'_>,
    violations: &mut [(Key, elle_rs::Finding)],
) -> BTreeMap<Key, StaleRead> {
    let stale = violations
        .iter()
        .filter(|(_, one)| one.anomaly == Anomaly::StaleRead);
    let stale: BTreeMap<Key, Vec<u64>> = stale.map(|(key, one)| (*key, one.ops.clone())).collect();
    let mut of_keys: BTreeMap<Key, Vec<Operation<'_>>> = BTreeMap::new();
    if !stale.is_empty() {
        for operation in run.operations().filter(|one| one.response.is_some()) {
            let key = operation
                .action()
                .key()
                .filter(|key| stale.contains_key(key));
            if let Some(key) = key {
                of_keys.entry(key).or_default().push(operation);
            }
        }
    }
    for (key, violation) in violations {
        if of_keys
            .get(key)
            .is_some_and(|operations| is_lost_update(operations, &violation.ops))
        {
            violation.anomaly = LOST_UPDATE.to_owned();
            violation.explanation +=
                "; a swap or compare-and-set still found the old value, so the newer write is lost";
            of_keys.remove(key);
        } else if let Some(text) = of_keys
            .get(key)
            .and_then(|operations| unnamed_update(operations, &violation.ops))
        {
            violation.explanation += &text;
        }
    }
    let found = of_keys.iter().filter_map(|(key, operations)| {
        let read = StaleRead::among(operations, stale.get(key)?)?;
        let faults = active_faults(run.timeline, read.responded_ns);
        Some((*key, StaleRead { faults, ..read }))
    });
    found.collect()
}

/// Returns whether a swap or compare-and-set also observed a violation's stale value. These operations go through the
/// Raft log, so replica lag can't explain such a result.
fn is_lost_update(operations: &[Operation<'_>], named: &[u64]) -> bool {
    let named = operations
        .iter()
        .filter(|one| named.contains(&one.invocation.index));
    let Some(last) = named.max_by_key(|one| one.invocation.index) else {
        return false;
    };
    let old = match last.action() {
        Action::Read { value, .. } => Some(*value),
        update => replaced(update),
    };
    old.is_some()
        && operations.iter().any(|one| {
            one.invocation.index >= last.invocation.index && replaced(one.action()) == old
        })
}

/// Describes the swap or compare-and-set that wrote the value of a violation's last read, unless the proof includes it.
fn unnamed_update(operations: &[Operation<'_>], named: &[u64]) -> Option<String> {
    let (named, others): (Vec<&Operation<'_>>, Vec<&Operation<'_>>) = operations
        .iter()
        .partition(|one| named.contains(&one.invocation.index));
    let value = held(
        named
            .iter()
            .max_by_key(|one| one.invocation.index)?
            .action(),
    )??;
    let update = others
        .iter()
        .find(|one| changes(one.action()) && held(one.action()) == Some(Some(value)))?;
    let old =
        replaced(update.action())?.map_or("the initial value".to_owned(), |old| old.to_string());
    Some(format!(
        "; a swap or compare-and-set replaced {old} with {value} between {} and {}",
        words::time(update.invocation.time_ns),
        words::time(update.response?.time_ns)
    ))
}

/// Returns the names of the faults that were active at this time or shortly before, in the order in which they
/// started. An admin call is a fault only if it halts a node.
fn active_faults(timeline: &Timeline, time_ns: u64) -> Vec<String> {
    let halts = |position| {
        let mut outcomes = timeline.outcomes.iter();
        outcomes.any(|one| {
            one.event.fault == position && matches!(one.observed, Some(Outcome::Halts(_)))
        })
    };
    let mut faults = Vec::from_iter(timeline.faults.values());
    faults.sort_by_key(|fault| fault.start_ns());
    faults
        .into_iter()
        .filter(|fault| fault.facts.kind != ADMIN_STEP || halts(fault.position))
        .filter(|fault| {
            fault
                .time_of(FaultStep::Armed)
                .is_some_and(|armed_ns| armed_ns <= time_ns)
        })
        .filter(|fault| {
            fault
                .time_of(FaultStep::Healed)
                .is_none_or(|healed_ns| time_ns <= healed_ns + NEW_NS)
        })
        .map(|fault| fault.title.clone())
        .collect()
}

/// Returns a value that the register held during an operation, or `None` if the operation does not reveal one.
fn held(action: &Action) -> Option<Option<Value>> {
    match action {
        Action::Read { value, .. } => Some(*value),
        Action::Write { value, .. } | Action::Swap { value, .. } => Some(Some(*value)),
        Action::Cas { value, swapped, .. } => swapped.then_some(Some(*value)),
        Action::Txn { .. } => None,
    }
}

/// Returns the value that an operation is known to have overwritten.
fn replaced(action: &Action) -> Option<Option<Value>> {
    match action {
        Action::Swap { old, .. } => Some(*old),
        Action::Cas {
            expected, swapped, ..
        } => swapped.then_some(Some(*expected)),
        Action::Read { .. } | Action::Write { .. } | Action::Txn { .. } => None,
    }
}

impl StaleRead {
    /// Measures how stale a violation's last read was, relative to the acknowledged operations on its key.
    fn among(operations: &[Operation<'_>], named: &[u64]) -> Option<StaleRead> {
        let is_read = |one: &&Operation<'_>| {
            named.contains(&one.invocation.index) && matches!(one.action(), Action::Read { .. })
        };
        let read = operations
            .iter()
            .filter(is_read)
            .max_by_key(|one| one.invocation.time_ns)?;
        let stale = held(read.action());
        let responded = |one: &Operation<'_>| one.response.map(|response| response.time_ns);
        // The stale value was written no later than this time, so any write that started afterwards is newer.
        let known_ns = match stale? {
            None => Some(0),
            Some(_) => {
                let same = operations.iter().filter(|one| held(one.action()) == stale);
                same.filter_map(responded).min()
            }
        }?;
        let is_newer = |one: &&Operation<'_>| {
            changes(one.action())
                && held(one.action()).is_some()
                && (one.invocation.time_ns >= known_ns || replaced(one.action()) == stale)
                && one
                    .response
                    .is_some_and(|response| response.index < read.invocation.index)
        };
        let newer: Vec<u64> = operations
            .iter()
            .filter(is_newer)
            .filter_map(responded)
            .collect();
        Some(StaleRead {
            node: read.invocation.node?,
            responded_ns: responded(read)?,
            behind_ns: read.invocation.time_ns - newer.iter().min()?,
            writes: newer.len(),
            faults: Vec::new(),
        })
    }

    /// Returns whether the read only missed very recent writes, as a healthy follower might.
    fn is_lag(&self) -> bool {
        self.writes <= LAG_WRITES && self.behind_ns <= LAG_NS
    }

    /// Adds the details of this stale read to the violation for its key. `leaders` must not be empty.
    pub fn add_to(&self, violation: Violation, leaders: &[Leadership]) -> Violation {
        let node = words::node(self.node);
        let writes = counted(self.writes, "write");
        // Times are printed in microseconds, so a shorter lag would appear as zero.
        let lag = match self.behind_ns {
            ..1000 => writes,
            ns => format!("{} and {writes}", words::time(ns)),
        };
        let (role, description) = self.role(leaders);
        let during_fault = !self.faults.is_empty();
        let faults = if during_fault {
            format!(
                ". Faults active at that time or shortly before: {}",
                self.faults.join(", ")
            )
        } else {
            String::new()
        };
        let facts = FindingFacts::StaleRead { role, during_fault };
        Violation {
            explanation: format!(
                "{}. The read was served by {node}, {description}, and was at least {lag} behind{faults}",
                violation.explanation
            ),
            location: Location::of_node(self.node),
            time_ns: Some(self.responded_ns),
            about: Some(facts.key()),
            facts: Some(facts),
            mechanism: self.is_lag().then(|| REPLICA_LAG.to_owned()),
            ..violation
        }
    }

    /// Returns the role that the node had when it responded, according to the recorded leaders, and a description of
    /// that role.
    fn role(&self, leaders: &[Leadership]) -> (ReaderRole, String) {
        let known = leaders.partition_point(|one| one.since_ns <= self.responded_ns);
        let Some((leader, before)) = leaders[..known].split_last() else {
            return (ReaderRole::Unknown, "whose role is unknown".to_owned());
        };
        let led_ns = self.responded_ns - leader.since_ns;
        let elected = if led_ns < NEW_NS {
            format!(" (elected {} earlier)", seconds(led_ns))
        } else {
            String::new()
        };
        // An isolated leader may not know that another node has taken over.
        let has_led = before.last().is_some_and(|one| one.node == self.node);
        let name = words::node(leader.node);
        if leader.node == self.node {
            (ReaderRole::Leader, format!("the leader{elected}"))
        } else if has_led && !self.faults.is_empty() {
            (
                ReaderRole::FormerLeader,
                format!("the former leader that was replaced by {name}{elected}"),
            )
        } else {
            (
                ReaderRole::Follower,
                format!("a follower of {name}{elected}"),
            )
        }
    }
}
