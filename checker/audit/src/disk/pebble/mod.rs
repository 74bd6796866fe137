//! Reads the files of a Pebble database, which is elastickv's storage engine.
//!
//! The reader returns every version of every row in all tables and write-ahead logs, including obsolete files that
//! the engine has not yet removed.

mod batch;
mod block;
mod footer;
pub(crate) mod listed;
mod manifest;
mod records;
mod rows;
pub(in crate::disk) mod table;
#[cfg(test)]
mod tests;

use std::hash::{DefaultHasher, Hasher};
use std::path::{Path, PathBuf};

use super::row_keys::{FIRST_FORMAT, SECOND_FORMAT};
use super::{Damage, DiskContents, DiskError, Row, Table, entries};
use keyquake_record::Place;
use listed::{EngineState, ListedTable};
use manifest::Live;

/// Reads a database directory. If `is_state` is false, the directory is an unfinished copy of the node's state and
/// may be incomplete.
pub(super) fn read(dir: &Path, is_state: bool, found: &mut DiskContents) {
    let paths = match entries(dir) {
        Ok(paths) => paths,
        Err(error) => return found.gaps.push(error),
    };
    let mut engine_state = EngineState {
        dir: dir.to_owned(),
        ..EngineState::default()
    };
    let manifest = if is_state {
        live(&paths, &mut engine_state, found)
    } else {
        Some((Live::none(), false))
    };
    match manifest
        .as_ref()
        .and_then(|(live, _)| live.comparator.as_deref())
    {
        Some(FIRST_FORMAT) => found.in_first_key_format = Some(dir.to_owned()),
        Some(SECOND_FORMAT) | None => {}
        // Rows in an unknown format would be mistaken for damaged or plaintext ones.
        Some(name) => {
            let what = format!(
                "the key format `{}` is not supported; use a keyquake version that supports it",
                name.escape_ascii()
            );
            return found.form(dir, what);
        }
    }
    // A torn edit may have added a table, in which case the set of live files is unknown.
    let live = manifest
        .as_ref()
        .and_then(|(live, is_torn)| (!is_torn).then_some(live));
    let is_live = |number: Option<u64>, of: fn(&Live, u64) -> bool| match (live, number) {
        (Some(live), Some(number)) => of(live, number),
        // Without a manifest, no file is known to be obsolete, so treat every file as live and report any corruption in
        // it.
        _ => true,
    };
    for path in &paths {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        match path.extension().and_then(|extension| extension.to_str()) {
            Some("sst") => {
                let is_live = is_live(number(&name), Live::has_table);
                let listed = number(&name)
                    .zip(live)
                    .and_then(|(number, live)| Some((number, live.listed(number)?)));
                let is_finished = number(&name)
                    .zip(manifest.as_ref())
                    .is_none_or(|(number, (live, _))| live.has_table(number));
                let entry = listed.map(|(_, listed)| listed);
                let digest = read_table(path, is_live, is_finished, entry, found);
                if let (Some((number, listed)), Some(digest)) = (listed, digest) {
                    engine_state.tables.insert(number, (listed.clone(), digest));
                }
            }
            Some("log") => read_log(path, is_live(number(&name), Live::has_log), found),
            Some("blob") => found.gaps.push(DiskError::Form {
                path: path.clone(),
                what: "blob files are not supported".to_owned(),
            }),
            _ => {}
        }
    }
    for number in live.into_iter().flat_map(Live::tables) {
        let name = format!("{number:06}.sst");
        if !dir.join(&name).is_file() {
            let what = format!("the manifest lists table {name}, but the file is missing");
            found.damage(Place::Tables, dir, 0, what);
        }
    }
    if is_state && live.is_some() {
        found.engine_states.push(engine_state);
    }
}

/// Returns the file number in a name such as `000012.sst`, `000012.log` or `000012-001.log`.
fn number(name: &str) -> Option<u64> {
    let digits = name.split(['.', '-']).next()?;
    digits.parse().ok()
}

/// Returns the live files according to the current manifest, and whether its last edit is torn. Returns `None` if the
/// manifest is missing or corrupt.
fn live(
    paths: &[PathBuf],
    engine_state: &mut EngineState,
    found: &mut DiskContents,
) -> Option<(Live, bool)> {
    let name = |path: &PathBuf| Some(path.file_name()?.to_str()?.to_owned());
    let names: Vec<_> = paths.iter().filter_map(name).collect();
    let marked = names.iter().filter_map(|name| {
        let (turn, manifest) = name.strip_prefix("marker.manifest.")?.split_once('.')?;
        Some((turn.parse::<u64>().ok()?, manifest.to_owned()))
    });
    let marked = marked.max().map(|(_, manifest)| manifest);
    // A new database syncs its first manifest before it creates the marker and the first log.
    let has_rows = |name: &String| name.ends_with(".sst") || name.ends_with(".log");
    let is_new = marked.is_none() && !names.iter().any(has_rows);
    let current = marked.or_else(|| {
        let manifests = names.iter().filter(|name| name.starts_with("MANIFEST-"));
        manifests.max().cloned()
    })?;
    let number = current
        .rsplit('-')
        .next()
        .and_then(|digits| digits.parse().ok());
    let path = paths.first()?.with_file_name(current);
    let file = found.file(&path)?;
    let manifest = manifest::parse(&file);
    for (at, what) in manifest.damage {
        if is_new {
            found.cut(&path, Some((at, format!("unfinished database: {what}"))));
        } else {
            found.damage(Place::Tables, &path, at, what);
        }
    }
    let is_torn = manifest.cut.is_some();
    found.cut(&path, manifest.cut);
    if let Some(live) = &manifest.live {
        engine_state.reached = (number.unwrap_or_default(), live.reached.0, live.reached.1);
    }
    Some((manifest.live?, is_torn))
}

/// Reads a table into `found`. Returns a hash of its bytes if it is intact.
fn read_table(
    path: &Path,
    live: bool,
    is_finished: bool,
    listed: Option<&ListedTable>,
    found: &mut DiskContents,
) -> Option<u64> {
    let file = found.file(path)?;
    match table::parse(&file) {
        Ok(content) => {
            let is_intact = content.damage.is_empty() && content.unread.is_empty();
            let differs = listed.and_then(|listed| listed.differs(file.len() as u64, &content));
            if let Some(differs) = differs.filter(|_| is_intact) {
                let what =
                    format!("the table is intact but does not match the manifest: it {differs}");
                found.mismatched_tables.push((path.to_owned(), what));
            }
            found.table(Place::Tables, path, live, content);
            return is_intact.then(|| {
                let mut hasher = DefaultHasher::new();
                hasher.write(&file);
                hasher.finish()
            });
        }
        Err(what) if is_finished => found.damage(Place::Tables, path, 0, what),
        // A node that is killed while writing a table leaves an unfinished file that the manifest does not list. Its
        // bytes are still scanned.
        Err(what) => found.cut(path, Some((0, format!("unfinished table: {what}")))),
    }
    None
}

fn read_log(path: &Path, live: bool, found: &mut DiskContents) {
    let Some(file) = found.file(path) else { return };
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    // Records store only the low 32 bits of the log number.
    let records = records::parse(&file, number(&name).map(|number| number as u32));
    for (at, what) in records.damage {
        found.damage(Place::TableLogs, path, at, what);
    }
    found.cut(path, records.cut);
    let mut new = Table::at(path, live);
    let mut old = Table::at(path, false);
    for record in &records.records {
        let table = if record.is_old { &mut old } else { &mut new };
        let batch = match batch::parse(&record.bytes) {
            Ok(batch) => batch,
            // The record's checksum is wrong, which has already been reported as corruption.
            Err(_) if !record.fits => continue,
            Err(what) => {
                let what = format!("the record at byte {}: {what}", record.offset(0));
                found.form(path, what);
                continue;
            }
        };
        table.bare += batch.deletions;
        for what in batch.unread {
            found.form(path, what);
        }
        table
            .rows
            .extend(batch.sets.into_iter().map(|(key, value, seq)| Row {
                encoded_key: None,
                key,
                offset: Some(record.offset(value.start)),
                value: record.bytes[value].to_vec(),
                seq,
            }));
    }
    found.table_logs.push(new);
    if !old.rows.is_empty() {
        found.table_logs.push(old);
    }
}

impl DiskContents {
    /// Adds the contents of a table.
    fn table(&mut self, place: Place, path: &Path, live: bool, content: table::Content) {
        for (at, what) in content.damage {
            self.damage(place, path, at, what);
        }
        for what in content.unread {
            self.form(path, what);
        }
        self.tables.push(Table {
            rows: content.rows,
            bare: content.deletions,
            inflated: content.inflated,
            ..Table::at(path, live)
        });
    }

    pub(super) fn damage(&mut self, place: Place, path: &Path, offset: u64, what: String) {
        self.damage.push(Damage {
            place,
            path: path.to_owned(),
            offset,
            what,
        });
    }

    pub(super) fn form(&mut self, path: &Path, what: String) {
        let path = path.to_owned();
        self.gaps.push(DiskError::Form { path, what });
    }

    /// Records that a file ends in a torn record, as is normal after a kill or a power loss.
    pub(super) fn cut(&mut self, path: &Path, cut: Option<(u64, String)>) {
        let description = cut.map(|(at, what)| format!("{} at byte {at}: {what}", path.display()));
        self.cuts.extend(description);
    }
}
