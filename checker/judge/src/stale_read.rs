//! What answered a stale read, and by how much it was behind.

use std::collections::BTreeMap;

use elle_rs::history::{Action, Event, FaultStep, Key, Value, words};
use keyquake_invariants::Anomaly;
use keyquake_record::{FindingFacts, Leadership, ReaderRole, changes};

use crate::finding::{Finding, Location};
use crate::run::{Operation, Run, count};

/// A leader is new for so long, and a fault just healed.
const NEW_NS: u64 = 2_000_000_000;
/// A replica that follows the others is at most so far behind.
const LAG_NS: u64 = 50_000_000;
const LAG_WRITES: usize = 2;
/// The name that `elle-rs` gives to two updates that replace the same value.
const LOST_UPDATE: &str = "lost-update";
/// The mechanism of a stale read that a replica with such a lag answered.
pub const REPLICA_LAG: &str = "replica lag";

/// A read of a value that had been replaced before it began.
pub(crate) struct StaleRead {
    node: u16,
    answered_ns: u64,
    /// For how long the value had been replaced, at least.
    behind_ns: u64,
    /// Acknowledged writes that the read did not see, at least.
    writes: usize,
    /// The names of the faults that were in force when it was answered, or shortly before.
    faults: Vec<String>,
}

/// Returns the stale reads among findings on registers, by key. Renames those that are lost updates.
pub(crate) fn find(
    run: &Run<'_>,
    broken: &mut [(Key, elle_rs::Finding)],
) -> BTreeMap<Key, StaleRead> {
    let stale = broken
        .iter()
        .filter(|(_, one)| one.anomaly == Anomaly::StaleRead);
    let stale: BTreeMap<Key, Vec<u64>> = stale.map(|(key, one)| (*key, one.ops.clone())).collect();
    let mut of_keys: BTreeMap<Key, Vec<Operation<'_>>> = BTreeMap::new();
    if !stale.is_empty() {
        for operation in run.operations().filter(|one| one.answer.is_some()) {
            let key = operation
                .action()
                .key()
                .filter(|key| stale.contains_key(key));
            if let Some(key) = key {
                of_keys.entry(key).or_default().push(operation);
            }
        }
    }
    for (key, finding) in broken {
        if of_keys
            .get(key)
            .is_some_and(|operations| is_lost_update(operations, &finding.ops))
        {
            finding.anomaly = LOST_UPDATE.to_owned();
            finding.explanation +=
                "; a swap or compare-and-set still found the old value, so the newer write is lost";
            of_keys.remove(key);
        }
    }
    let found = of_keys.iter().filter_map(|(key, operations)| {
        let read = StaleRead::among(operations, stale.get(key)?)?;
        let faults = in_force(run.events, read.answered_ns);
        Some((*key, StaleRead { faults, ..read }))
    });
    found.collect()
}

/// Whether an update found the old value too. Updates go through the log, so no lagging replica explains that.
fn is_lost_update(operations: &[Operation<'_>], named: &[u64]) -> bool {
    let named = operations
        .iter()
        .filter(|one| named.contains(&one.asked.index));
    let Some(last) = named.max_by_key(|one| one.asked.index) else {
        return false;
    };
    let old = match last.action() {
        Action::Read { value, .. } => Some(*value),
        update => replaced(update),
    };
    old.is_some()
        && operations
            .iter()
            .any(|one| one.asked.index >= last.asked.index && replaced(one.action()) == old)
}

/// The names of the faults that were in force at this time or shortly before, in the order in which they began.
fn in_force(events: &[Event], time_ns: u64) -> Vec<String> {
    let mut faults: BTreeMap<u32, &str> = BTreeMap::new();
    for event in events.iter().take_while(|event| event.time_ns() <= time_ns) {
        let Event::Fault(fault) = event else { continue };
        match fault.step {
            FaultStep::Armed => drop(faults.insert(fault.fault, &fault.name)),
            FaultStep::Healed if fault.time_ns + NEW_NS < time_ns => {
                faults.remove(&fault.fault);
            }
            _ => {}
        }
    }
    faults.into_values().map(str::to_owned).collect()
}

/// A value that the register held during an operation; `None` if the operation does not show one.
fn held(action: &Action) -> Option<Option<Value>> {
    match action {
        Action::Read { value, .. } => Some(*value),
        Action::Write { value, .. } | Action::Swap { value, .. } => Some(Some(*value)),
        Action::Cas { value, swapped, .. } => swapped.then_some(Some(*value)),
        Action::Txn { .. } => None,
    }
}

/// The value that an operation is known to have replaced.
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
    /// The last read among those that a finding names, compared with the acknowledged operations on
    /// its key.
    fn among(operations: &[Operation<'_>], named: &[u64]) -> Option<StaleRead> {
        let is_read = |one: &&Operation<'_>| {
            named.contains(&one.asked.index) && matches!(one.action(), Action::Read { .. })
        };
        let read = operations.iter().filter(is_read);
        let read = read.max_by_key(|one| one.asked.time_ns)?;
        let stale = held(read.action());
        let answered = |one: &Operation<'_>| one.answer.map(|answer| answer.time_ns);
        // From here on the value was there, so what began later came after it.
        let known_ns = match stale? {
            None => Some(0),
            Some(_) => {
                let same = operations.iter().filter(|one| held(one.action()) == stale);
                same.filter_map(answered).min()
            }
        }?;
        let is_newer = |one: &&Operation<'_>| {
            changes(one.action())
                && held(one.action()).is_some()
                && (one.asked.time_ns >= known_ns || replaced(one.action()) == stale)
                && one
                    .answer
                    .is_some_and(|answer| answer.index < read.asked.index)
        };
        let newer: Vec<u64> = operations
            .iter()
            .filter(is_newer)
            .filter_map(answered)
            .collect();
        Some(StaleRead {
            node: read.asked.node?,
            answered_ns: answered(read)?,
            behind_ns: read.asked.time_ns - newer.iter().min()?,
            writes: newer.len(),
            faults: Vec::new(),
        })
    }

    /// Whether the answer lacks only what was written a moment before, as that of a replica that follows the others.
    fn is_lag(&self) -> bool {
        self.writes <= LAG_WRITES && self.behind_ns <= LAG_NS
    }

    /// Adds it to the finding on its key; `leaders` is not empty.
    pub fn add_to(&self, finding: Finding, leaders: &[Leadership]) -> Finding {
        let node = words::node(self.node);
        let writes = count(self.writes, "write");
        // Times are told to the microsecond.
        let behind = match self.behind_ns {
            ..1000 => writes,
            ns => format!("{} and {writes}", words::time(ns)),
        };
        let (role, description) = self.role(leaders);
        let during_fault = !self.faults.is_empty();
        let faults = if during_fault {
            format!(
                ". In force then, or shortly before: {}",
                self.faults.join(", ")
            )
        } else {
            String::new()
        };
        let facts = FindingFacts::StaleRead { role, during_fault };
        Finding {
            explanation: format!(
                "{}. {node} answered, {description}, at least {behind} behind{faults}",
                finding.explanation
            ),
            location: Location::of_node(self.node),
            time_ns: Some(self.answered_ns),
            about: Some(facts.key()),
            facts: Some(facts),
            mechanism: self.is_lag().then(|| REPLICA_LAG.to_owned()),
            ..finding
        }
    }

    /// Returns the role of the node when it responded, according to the recorded leaders, and a description of it.
    fn role(&self, leaders: &[Leadership]) -> (ReaderRole, String) {
        let known = leaders.partition_point(|one| one.since_ns <= self.answered_ns);
        let Some((leader, before)) = leaders[..known].split_last() else {
            return (
                ReaderRole::Unknown,
                "before any leader was known".to_owned(),
            );
        };
        let led_ns = self.answered_ns - leader.since_ns;
        let elected = if led_ns < NEW_NS {
            format!(" (elected {} before)", words::time(led_ns))
        } else {
            String::new()
        };
        // One that is cut off may not know that another node leads.
        let has_led = before.last().is_some_and(|one| one.node == self.node);
        let name = words::node(leader.node);
        if leader.node == self.node {
            (ReaderRole::Leader, format!("the leader{elected}"))
        } else if has_led && !self.faults.is_empty() {
            (
                ReaderRole::FormerLeader,
                format!("the leader before {name}{elected}"),
            )
        } else {
            (
                ReaderRole::Follower,
                format!("a follower of {name}{elected}"),
            )
        }
    }
}
