//! ENC-OPEN: every envelope opens with the key that it names and the binding of its place.

use keyquake_invariants::{Anomaly, Invariant};
use keyquake_judge::Place;

use super::{Basis, DiskInvariant, Gathered, Judge, some};
use crate::disk::{Damage, DiskContents};
use crate::finding::Findings;
use crate::look::{Content, Item, Look, Need};

const ID: Invariant = Invariant::EncOpen;
pub(super) const INVARIANT: DiskInvariant = DiskInvariant {
    id: ID,
    needs: &[Need::Disks, Need::Kek, Need::Sidecars],
    judge: |_, _| Box::new(Open),
};

struct Open;

impl Judge for Open {
    fn see(&mut self, look: &Look<'_>, findings: &mut Findings) {
        damaged(look, look.found, findings);
        for item in &look.items {
            let Some(flaw) = &item.flaw else { continue };
            let (location, text) = (look.location(item), flaw.text.clone());
            if !matches!(item.content, Content::Shut { .. }) {
                findings.add(ID, flaw.anomaly, location, text);
                continue;
            }
            let has_no_sidecar = flaw.is_of_key() && look.node.never_had_sidecar;
            let text = match has_no_sidecar {
                true => format!("{} has no sidecar, and so no key: {text}", look.node.name),
                false => text,
            };
            let cause = match item.key_id {
                _ if has_no_sidecar => "no sidecar".to_owned(),
                Some(key_id) if flaw.is_of_key() => format!("key {key_id}"),
                _ => in_file(item),
            };
            findings.add_by_cause(ID, flaw.anomaly, cause, location, text);
        }
    }

    fn verdict(&mut self, all: &mut Gathered<'_>) -> Basis {
        for location in &all.known.wrapped_otherwise {
            let key_id = location.key_id.unwrap_or_default();
            let text = format!("key {key_id} does not unwrap under the KEK");
            all.findings
                .add(ID, Anomaly::KeyDoesNotUnwrap, location.clone(), text);
        }
        let (envelopes, opened) = all.envelopes();
        all.is_sealing().then(|| {
            if !all.known.has_kek && envelopes > 0 {
                return Err(format!("there are {envelopes} envelopes, and no KEK to open them with"));
            }
            some(opened, "there is no envelope", || {
                let opened_in = |place| all.tally.total(place).opened;
                let [tables, log, snapshots] =
                    [Place::Tables, Place::Log, Place::Snapshots].map(opened_in);
                let table_logs = match opened_in(Place::TableLogs) {
                    0 => String::new(),
                    some => format!("{some} in table logs, "),
                };
                let deleted = match opened_in(Place::Deleted) {
                    0 => String::new(),
                    some => format!(", {some} of what is gone"),
                };
                format!(
                    "{opened} of {envelopes} opened: {tables} in tables, {table_logs}{log} in the log, \
                     {snapshots} in snapshots{deleted}"
                )
            })
        })
    }
}

fn in_file(item: &Item<'_>) -> String {
    let file = item.path.file_name().unwrap_or_default().display();
    format!("{} {file}", item.place)
}

/// Adds the bytes that are not what was written.
fn damaged(look: &Look<'_>, found: &DiskContents, findings: &mut Findings) {
    for Damage {
        place,
        path,
        offset,
        what,
    } in &found.damage
    {
        let anomaly = match place {
            Place::TableLogs => Anomaly::TableLogDamaged,
            Place::Log => Anomaly::LogDamaged,
            Place::Snapshots => Anomaly::SnapshotDamaged,
            _ => Anomaly::TableDamaged,
        };
        let location = look.file(*place, path).offset(Some(*offset));
        // Copies of a file have the same damage.
        let file = path.file_name().unwrap_or_default().display();
        findings.add_by_cause(ID, anomaly, file, location, what);
    }
    let mut add = |path, offset, what: &str| {
        let location = look.file(Place::Snapshots, path).offset(offset);
        findings.add(ID, Anomaly::SnapshotDamaged, location, what);
    };
    for snapshot in &found.snapshots {
        for (at, what) in &snapshot.damage {
            add(&snapshot.table.path, Some(*at), what);
        }
    }
    for snapshot in found
        .snapshots
        .iter()
        .filter(|snapshot| !snapshot.checksum_fits)
    {
        let what = "the checksum at its end is not that of its bytes";
        add(&snapshot.table.path, None, what);
    }
}
