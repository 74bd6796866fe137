//! The rollback check for CONV: no file may be replaced by an older version.
//!
//! An older file still has valid envelopes and checksums. A rollback can therefore only be detected by comparing the
//! file with an earlier copy of the node's files, with the node's log, or with the storage engine's manifest.
//!
//! The state at an applied index depends only on the log, regardless of kills, snapshots and compactions. If a later
//! copy of a node's files has at least the applied index of an earlier copy, none of its rows may be older. A lower
//! applied index is legal if the node restarted in between, because it may have started from a snapshot. The log must
//! always cover the applied index.
//!
//! The anomalies are:
//!
//! - `state-went-back`: the applied index decreased without a restart.
//! - `row-went-back`, `row-came-back`, `row-gone`: a row has reverted, reappeared after its deletion, or disappeared,
//!   although the applied index did not decrease.
//! - `row-not-as-logged`: a row in the reference store differs from the last applied write to its key.
//! - `log-went-back`: the Raft log ends before the applied index, and no snapshot is being installed.
//! - `table-not-as-listed`, `table-replaced`, `manifest-went-back`: an elastickv table has changed or does not match
//!   the storage engine's manifest, or the manifest was rolled back.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::rc::Rc;

use keyquake_invariants::Anomaly;
use keyquake_record::Place;

use super::CONVERGED as ID;
use crate::disk::command::{self, Effect};
use crate::disk::{Data, EngineState, Stamps};
use crate::inspect::{DiskSnapshot, State, shown_user};
use crate::violation::Violations;

/// How long a new process may take to open and update the node's files, for example by restoring a snapshot.
const STARTUP_GRACE_NS: u64 = 2_000_000_000;

/// A node's state at one time.
struct Observation {
    /// When the applied index was last seen to advance. A process that has started since may not have opened the files yet.
    advanced_ns: u64,
    applied: u64,
    /// Maps each user key to the log index or timestamp of its newest version.
    rows: BTreeMap<Vec<u8>, u64>,
    engine_states: Vec<EngineState>,
}

/// The two earlier observations of a node that a new one is compared with: the most recent one, and the one with the
/// highest applied index.
#[derive(Default)]
struct Before {
    last: Option<Rc<Observation>>,
    furthest: Option<Rc<Observation>>,
}

/// The rows that a log entry changes and its effect on each, or `None` if this is unknown.
type Effects = Option<Vec<(Vec<u8>, Effect)>>;

struct LoggedEntry {
    effects: Effects,
    /// A hash of the entry's client command. A retried command has the same hash.
    print: Option<u64>,
}

/// The rollback checker, which tracks earlier observations of each node.
#[derive(Default)]
pub(super) struct Rollbacks {
    before: BTreeMap<String, Before>,
    /// The number of comparisons of a row with the log or with an earlier observation.
    pub(super) rows: u64,
}

/// Returns whether the node is known not to have restarted since `since_ns`. A start shortly before that time counts
/// as a restart, because the files may still have been those of the previous process.
fn no_restart_since(at: &DiskSnapshot<'_>, since_ns: u64) -> bool {
    let evidence = at.known.evidence().into_iter();
    let loads = evidence.flat_map(|one| &one.index.loads);
    let node_loads = loads.filter(|load| load.node == at.node.name);
    // Without process records, a restart cannot be ruled out.
    let last = node_loads.map(|load| load.begun_ns).max();
    last.is_some_and(|last| last <= since_ns.saturating_sub(STARTUP_GRACE_NS))
}

impl Rollbacks {
    pub(super) fn see(&mut self, disk: &DiskSnapshot<'_>, findings: &mut Violations) {
        let found = disk.found;
        for (path, what) in &found.mismatched_tables {
            let location = disk.file(Place::Tables, path);
            findings.add_by_cause(ID, Anomaly::TableNotAsListed, "", location, what);
        }
        let state = State::of(found).ok();
        let before = self.before.get(disk.node.name);
        let had = before.and_then(|before| before.furthest.as_ref());
        check_log_not_rolled_back(disk, state.as_ref(), had.map(|had| had.applied), findings);
        let Some(state) = state else { return };
        if found.stamps == Stamps::Indexes {
            self.rows += check_state_matches_log(disk, &state, findings);
        }
        let last = before.and_then(|before| before.last.as_ref());
        let now = Observation {
            advanced_ns: last
                .filter(|last| last.applied >= state.applied)
                .map_or(disk.node.time_ns, |last| last.advanced_ns),
            applied: state.applied,
            rows: state
                .rows
                .iter()
                .map(|(key, newest)| (key.to_vec(), newest.stamp))
                .collect(),
            engine_states: found.engine_states.clone(),
        };
        if let Some(last) = last {
            check_state_not_rolled_back(disk, &state.path, last, &now, findings);
            check_manifest_not_rolled_back(disk, last, &now, findings);
        }
        if let Some(furthest) = had.filter(|had| had.applied <= now.applied) {
            self.rows += check_rows_not_rolled_back(disk, &state.path, furthest, &now, findings);
        }
        let now = Rc::new(now);
        let before = self.before.entry(disk.node.name.to_owned()).or_default();
        let is_furthest = |had: &Rc<Observation>| now.applied >= had.applied;
        if before.furthest.as_ref().is_none_or(is_furthest) {
            before.furthest = Some(now.clone());
        }
        before.last = Some(now);
    }
}

/// Checks that the applied index is covered either by a log entry or by the snapshot that precedes the log. Every entry
/// is committed and synced before it is applied.
fn check_log_not_rolled_back(
    at: &DiskSnapshot<'_>,
    state: Option<&State<'_>>,
    had: Option<u64>,
    findings: &mut Violations,
) {
    let found = at.found;
    let is_damaged = found.damage.iter().any(|damage| damage.place == Place::Log);
    let Some(log) = found.logs.last() else { return };
    if is_damaged || !found.gaps.is_empty() {
        return;
    }
    let entries = found.logs.iter().flat_map(|log| &log.entries);
    let indexes = entries
        .filter(|entry| !entry.overwritten)
        .map(|entry| entry.index);
    let end = indexes
        .max()
        .unwrap_or_default()
        .max(found.log_starts_after);
    // elastickv installs a received snapshot into its state before it updates its log. A running node's files may have
    // been copied between these two steps.
    let is_running = !at.node.is_down && !at.node.is_final();
    let may_be_installing =
        |applied: u64| is_running && found.snapshots.iter().any(|one| one.index >= applied);
    let now = state
        .map(|state| state.applied)
        .filter(|applied| !may_be_installing(*applied));
    let (applied, when) = match (now, had) {
        (Some(now), _) if end < now => (now, "has applied"),
        (_, Some(had)) if end < had => (had, "had previously applied"),
        _ => return,
    };
    let text = format!(
        "the Raft log was rolled back: it ends at index {end}, but {} {when} index {applied}",
        at.node.name
    );
    let location = at.file(Place::Log, &log.path).index(end);
    findings.add(ID, Anomaly::LogRegressed, location, text);
}

/// Checks that the state reflects the log's last write to each key, using only the most recent entries whose effects
/// are known for certain. Returns the number of rows checked.
fn check_state_matches_log(
    at: &DiskSnapshot<'_>,
    state: &State<'_>,
    findings: &mut Violations,
) -> u64 {
    let entries = at.entries();
    let valid = entries.filter(|(_, entry)| !entry.overwritten || entry.data == Data::Bare);
    let log: BTreeMap<u64, LoggedEntry> = valid
        .map(|(item, entry)| {
            let payload = item.payload();
            let effects = payload.and_then(command::effects);
            let print = payload.and_then(command::print);
            (entry.index, LoggedEntry { effects, print })
        })
        .collect();
    // Walk backward from the applied index, so that the last entry for each key wins.
    let mut last_effects = BTreeMap::new();
    let mut index = state.applied;
    while let Some(effects) = log.get(&index).and_then(|entry| entry.effects.as_ref()) {
        for (key, effect) in effects.iter().rev() {
            last_effects
                .entry(key.as_slice())
                .or_insert((index, *effect));
        }
        index -= 1;
    }
    let mut first_sent = BTreeMap::new();
    for (index, entry) in &log {
        if let Some(print) = entry.print {
            first_sent.entry(print).or_insert(*index);
        }
    }
    let mut rows = 0;
    for (key, (index, effect)) in last_effects {
        let has = state.rows.get(key).map(|newest| newest.stamp);
        let is_older = match effect {
            Effect::Depends => continue,
            Effect::Written => has.is_none_or(|has| has < index),
            Effect::Deleted => has.is_some_and(|has| has < index),
        };
        // The store may deduplicate a retried write. The row then comes from the first attempt or a later write.
        let print = log.get(&index).and_then(|entry| entry.print);
        let first = print.and_then(|print| first_sent.get(&print));
        let was_applied = first.is_some_and(|first| has.is_some_and(|has| has >= *first));
        rows += 1;
        if is_older && !was_applied {
            let text = format!(
                "log entry {index} {} {}, but the state at applied index {} has {}",
                match effect {
                    Effect::Deleted => "deletes",
                    _ => "writes",
                },
                shown_user(key),
                state.applied,
                has.map_or("no such row".to_owned(), |has| format!("version {has}")),
            );
            let location = at.file(Place::Tables, &state.path).index(index);
            findings.add_by_cause(ID, Anomaly::RowNotAsLogged, "", location, text);
        }
    }
    rows
}

/// Checks that the applied index never decreases while a process runs.
fn check_state_not_rolled_back(
    at: &DiskSnapshot<'_>,
    path: &Path,
    before: &Observation,
    now: &Observation,
    findings: &mut Violations,
) {
    let (was, is) = (before.applied, now.applied);
    if is < was && no_restart_since(at, before.advanced_ns) {
        let text = format!(
            "the state was rolled back from applied index {was} to {is} without a restart, so restoring a snapshot \
             does not explain it"
        );
        let location = at.file(Place::Tables, path).index(is);
        findings.add(ID, Anomaly::StateRegressed, location, text);
    }
}

/// Checks that no row is older than in an earlier observation, and returns the number of rows checked. The applied
/// index of `now` must be at least that of `before`.
fn check_rows_not_rolled_back(
    at: &DiskSnapshot<'_>,
    path: &Path,
    before: &Observation,
    now: &Observation,
    findings: &mut Violations,
) -> u64 {
    let mut report_rollback = |key: &[u8], anomaly, has: Option<u64>, had: Option<u64>| {
        let version =
            |one: Option<u64>| one.map_or("no row".to_owned(), |one| format!("version {one}"));
        let text = format!(
            "key {} was rolled back: it had {} at applied index {}, but has {} at applied index {}",
            shown_user(key),
            version(had),
            before.applied,
            version(has),
            now.applied,
        );
        let location = at.file(Place::Tables, path);
        let location = match at.found.stamps {
            Stamps::Indexes => location.index(has.or(had).unwrap_or_default()),
            Stamps::Clock => location,
        };
        findings.add_by_cause(ID, anomaly, "", location, text);
    };
    for (key, &has) in &now.rows {
        match before.rows.get(key) {
            Some(&had) if has < had => {
                report_rollback(key, Anomaly::RowRegressed, Some(has), Some(had))
            }
            // The row had been deleted, and reappeared without a new write.
            None if at.found.stamps == Stamps::Indexes && has <= before.applied => {
                report_rollback(key, Anomaly::RowResurrected, Some(has), None);
            }
            _ => {}
        }
    }
    if at.found.stamps == Stamps::Clock {
        // A store with timestamped rows always keeps the newest version of a key, even if it is a tombstone.
        for (key, &had) in before
            .rows
            .iter()
            .filter(|(key, _)| !now.rows.contains_key(*key))
        {
            report_rollback(key, Anomaly::RowDisappeared, None, Some(had));
        }
    }
    now.rows.len() as u64
}

/// Checks that the engine's manifest is not rolled back and that its tables do not change.
///
/// Installing a state received from another node starts a new manifest. The counters are therefore compared only if at
/// least one table is unchanged and the node has not restarted.
fn check_manifest_not_rolled_back(
    at: &DiskSnapshot<'_>,
    before: &Observation,
    now: &Observation,
    findings: &mut Violations,
) {
    let file = |engine_state: &EngineState, number: u64| -> PathBuf {
        engine_state.dir.join(format!("{number:06}.sst"))
    };
    for engine_state in &now.engine_states {
        let was = before.engine_states.iter();
        let Some(was) = was.into_iter().find(|was| was.reached.0 > 0) else {
            continue;
        };
        let mut has_common_table = false;
        for (number, (listed, digest)) in &engine_state.tables {
            let Some((_, had)) = was.tables.get(number).filter(|(was, _)| was == listed) else {
                continue;
            };
            has_common_table = true;
            if had != digest {
                let text = "the contents of a table file changed, but its manifest entry did not";
                let location = at.file(Place::Tables, &file(engine_state, *number));
                findings.add(ID, Anomaly::TableReplaced, location, text);
            }
        }
        if has_common_table
            && engine_state.reached < was.reached
            && no_restart_since(at, before.advanced_ns)
        {
            let describe = |(manifest, file, write): (u64, u64, u64)| {
                format!("(manifest {manifest}, next file {file}, last sequence number {write})")
            };
            let text = format!(
                "the storage engine's manifest was rolled back from {} to {}",
                describe(was.reached),
                describe(engine_state.reached)
            );
            let location = at.file(Place::Tables, &engine_state.dir);
            findings.add(ID, Anomaly::ManifestRegressed, location, text);
        }
    }
}
