//! CONV: no file was replaced by an older one. Every envelope of an older file opens, and every
//! checksum matches. What shows the replacement is an earlier copy of the node, its log, and its
//! engine's manifest.
//!
//! The state at an applied index depends on the log alone, whatever kills, snapshots or compactions
//! came between. So if a later copy of a node has applied as much as an earlier one, none of its
//! rows may be older. A state that has applied less is legal if a process began in between: it may
//! have started from a snapshot. The log always keeps what was applied.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::rc::Rc;

use keyquake_invariants::Anomaly;
use keyquake_judge::Place;

use super::CONVERGED as ID;
use crate::disk::command::{self, Effect};
use crate::disk::{Data, EngineState, Stamps};
use crate::finding::Findings;
use crate::look::{Look, State, shown_user};

/// How long a process may take until its files are its own: it may begin from a snapshot.
const BEGINS_WITHIN_NS: u64 = 2_000_000_000;

/// A node's state at one time.
struct Observation {
    time_ns: u64,
    applied: u64,
    /// By user key: the stamp of the newest version.
    rows: BTreeMap<Vec<u8>, u64>,
    engine_states: Vec<EngineState>,
}

/// The earlier observations that later ones are compared with.
#[derive(Default)]
struct Before {
    last: Option<Rc<Observation>>,
    furthest: Option<Rc<Observation>>,
}

/// The certain effects of an entry on rows; `None` if they are not known.
type Effects = Option<Vec<(Vec<u8>, Effect)>>;

struct LoggedEntry {
    effects: Effects,
    /// A digest of the client's command in the entry. A command that was sent again has the same.
    print: Option<u64>,
}

/// All observations of all nodes.
#[derive(Default)]
pub(super) struct Rollbacks {
    before: BTreeMap<String, Before>,
    /// The number of rows that were compared with the log, or with an earlier observation.
    pub(super) rows: u64,
}

/// Whether it is known that no process of the node began after a moment, or so shortly before that the files were
/// still those of the process before it.
fn none_began_since(at: &Look<'_>, since_ns: u64) -> bool {
    let evidence = at.known.evidence().into_iter();
    let loads = evidence.flat_map(|one| &one.index.loads);
    let began = loads.filter(|load| load.node == at.node.name);
    // Without a record of its processes, nothing is known.
    let last = began.map(|load| load.begun_ns).max();
    last.is_some_and(|last| last <= since_ns.saturating_sub(BEGINS_WITHIN_NS))
}

impl Rollbacks {
    pub(super) fn see(&mut self, look: &Look<'_>, findings: &mut Findings) {
        let found = look.found;
        for (path, what) in &found.other_tables {
            let location = look.file(Place::Tables, path);
            findings.add_by_cause(ID, Anomaly::TableNotAsListed, "", location, what);
        }
        let state = State::of(found).ok();
        let before = self.before.get(look.node.name);
        let had = before.and_then(|before| before.furthest.as_ref());
        log_keeps(look, state.as_ref(), had.map(|had| had.applied), findings);
        let Some(state) = state else { return };
        if found.stamps == Stamps::Indexes {
            self.rows += as_logged(look, &state, findings);
        }
        let now = Observation {
            time_ns: look.node.time_ns,
            applied: state.applied,
            rows: state
                .rows
                .iter()
                .map(|(key, newest)| (key.to_vec(), newest.stamp))
                .collect(),
            engine_states: found.engine_states.clone(),
        };
        if let Some(last) = before.and_then(|before| before.last.as_ref()) {
            state_keeps(look, &state.path, last, &now, findings);
            engine_keeps(look, last, &now, findings);
        }
        if let Some(furthest) = had.filter(|had| had.applied <= now.applied) {
            self.rows += rows_keep(look, &state.path, furthest, &now, findings);
        }
        let now = Rc::new(now);
        let before = self.before.entry(look.node.name.to_owned()).or_default();
        let is_furthest = |had: &Rc<Observation>| now.applied >= had.applied;
        if before.furthest.as_ref().is_none_or(is_furthest) {
            before.furthest = Some(now.clone());
        }
        before.last = Some(now);
    }
}

/// Every applied entry was committed and synced before: the log has it, or begins behind a snapshot
/// that does.
fn log_keeps(at: &Look<'_>, state: Option<&State<'_>>, had: Option<u64>, findings: &mut Findings) {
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
        .max(found.log_begins_behind);
    // elastickv puts a snapshot that it has received into its state first, and then into its log. A copy of a running
    // node may lie in between.
    let is_running = !at.node.is_down && !at.node.is_final();
    let may_be_installing =
        |applied: u64| is_running && found.snapshots.iter().any(|one| one.index >= applied);
    let now = state
        .map(|state| state.applied)
        .filter(|applied| !may_be_installing(*applied));
    let (applied, when) = match (now, had) {
        (Some(now), _) if end < now => (now, "has applied"),
        (_, Some(had)) if end < had => (had, "had applied before"),
        _ => return,
    };
    let text = format!(
        "the log ends at index {end}, and {} {when} index {applied}: an older log is in its place",
        at.node.name
    );
    let location = at.file(Place::Log, &log.path).index(end);
    findings.add(ID, Anomaly::LogWentBack, location, text);
}

/// For every key that the last entries of the log certainly write, the state has what the last of
/// them wrote.
fn as_logged(at: &Look<'_>, state: &State<'_>, findings: &mut Findings) -> u64 {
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
    // The last entry for each key is the one nearest to the applied index.
    let mut last_words = BTreeMap::new();
    let mut index = state.applied;
    while let Some(effects) = log.get(&index).and_then(|entry| entry.effects.as_ref()) {
        for (key, effect) in effects.iter().rev() {
            last_words.entry(key.as_slice()).or_insert((index, *effect));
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
    for (key, (index, effect)) in last_words {
        let has = state.rows.get(key).map(|newest| newest.stamp);
        let is_older = match effect {
            Effect::Depends => continue,
            Effect::Written => has.is_none_or(|has| has < index),
            Effect::Deleted => has.is_some_and(|has| has < index),
        };
        // A write that was sent again need not be applied again: the row is that of the first one, or of a later write.
        let print = log.get(&index).and_then(|entry| entry.print);
        let first = print.and_then(|print| first_sent.get(&print));
        let was_applied = first.is_some_and(|first| has.is_some_and(|has| has >= *first));
        rows += 1;
        if is_older && !was_applied {
            let text = format!(
                "entry {index} of the log {} {}, and the state, at applied index {}, has {}",
                match effect {
                    Effect::Deleted => "deletes",
                    _ => "writes",
                },
                shown_user(key),
                state.applied,
                has.map_or("none".to_owned(), |has| format!("that of {has}")),
            );
            let location = at.file(Place::Tables, &state.path).index(index);
            findings.add_by_cause(ID, Anomaly::RowNotAsLogged, "", location, text);
        }
    }
    rows
}

/// While a process runs, its state never goes back.
fn state_keeps(
    at: &Look<'_>,
    path: &Path,
    before: &Observation,
    now: &Observation,
    findings: &mut Findings,
) {
    let (was, is) = (before.applied, now.applied);
    if is < was && none_began_since(at, before.time_ns) {
        let text = format!(
            "the state is at applied index {is}, and was at {was} before; no process began in \
             between, which could have begun from a snapshot: an older state is in its place"
        );
        let location = at.file(Place::Tables, path).index(is);
        findings.add(ID, Anomaly::StateWentBack, location, text);
    }
}

/// The later state has applied as much as the earlier one. Gives how many of its rows were
/// compared.
fn rows_keep(
    at: &Look<'_>,
    path: &Path,
    before: &Observation,
    now: &Observation,
    findings: &mut Findings,
) -> u64 {
    let mut tell = |key: &[u8], anomaly, has: Option<u64>, had: Option<u64>| {
        let version =
            |one: Option<u64>| one.map_or("none".to_owned(), |one| format!("that of {one}"));
        let text = format!(
            "of {} there was {} at applied index {}, and there is {} at {}",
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
            Some(&had) if has < had => tell(key, Anomaly::RowWentBack, Some(has), Some(had)),
            // It was deleted by then, and is back without having been written since.
            None if at.found.stamps == Stamps::Indexes && has <= before.applied => {
                tell(key, Anomaly::RowCameBack, Some(has), None);
            }
            _ => {}
        }
    }
    if at.found.stamps == Stamps::Clock {
        // The newest version of every key stays, even if it is a deletion.
        for (key, &had) in before
            .rows
            .iter()
            .filter(|(key, _)| !now.rows.contains_key(*key))
        {
            tell(key, Anomaly::RowGone, None, Some(had));
        }
    }
    now.rows.len() as u64
}

/// The engine's record of its own files never goes back. A state that came from another node begins
/// a new record, so this is judged only if a table is still there and no process began in between.
fn engine_keeps(at: &Look<'_>, before: &Observation, now: &Observation, findings: &mut Findings) {
    let file = |engine_state: &EngineState, number: u64| -> PathBuf {
        engine_state.folder.join(format!("{number:06}.sst"))
    };
    for engine_state in &now.engine_states {
        let was = before.engine_states.iter();
        let Some(was) = was.into_iter().find(|was| was.reached.0 > 0) else {
            continue;
        };
        let mut goes_on = false;
        for (number, (listed, digest)) in &engine_state.tables {
            let Some((_, had)) = was.tables.get(number).filter(|(was, _)| was == listed) else {
                continue;
            };
            goes_on = true;
            if had != digest {
                let text = "the manifest has the same table as before, and the file holds another";
                let location = at.file(Place::Tables, &file(engine_state, *number));
                findings.add(ID, Anomaly::TableReplaced, location, text);
            }
        }
        if goes_on && engine_state.reached < was.reached && none_began_since(at, before.time_ns) {
            let in_words = |(manifest, file, write): (u64, u64, u64)| {
                format!("manifest {manifest}, next file {file}, last write {write}")
            };
            let text = format!(
                "the engine's account of the state went back from {} to {}",
                in_words(was.reached),
                in_words(engine_state.reached)
            );
            let location = at.file(Place::Tables, &engine_state.folder);
            findings.add(ID, Anomaly::ManifestWentBack, location, text);
        }
    }
}
