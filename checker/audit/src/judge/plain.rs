//! ENC-PLAIN: no value written after phase 1's cutover stands in the clear.

use keyquake_invariants::{Anomaly, Invariant};
use keyquake_judge::Place;

use super::{Basis, DiskInvariant, Gathered, Judge};
use crate::canaries::ClearAllowed;
use crate::finding::Findings;
use crate::look::{Content, Look, Need, Needle, Occurrence, Source, shown};

const ID: Invariant = Invariant::EncPlain;
pub(super) const INVARIANT: DiskInvariant = DiskInvariant {
    id: ID,
    needs: &[Need::Disks],
    judge: |_, _| Box::new(Plain),
};

struct Plain;

impl Judge for Plain {
    fn see(&mut self, look: &Look<'_>, findings: &mut Findings) {
        let cutover = look.known.storage_cutover;
        for item in look.items.iter().filter(|item| item.flaw.is_none()) {
            if let (Source::Row(row), Content::Clear { is_late: true }) =
                (item.source, &item.content)
            {
                let key = shown(&row.key);
                let text = format!(
                    "the value of {key} stands in the clear, above the cutover at {cutover}"
                );
                findings.add_by_cause(ID, Anomaly::ClearValue, "", look.location(item), text);
            }
        }
    }

    fn occurs(&mut self, found: &Occurrence<'_>, findings: &mut Findings) {
        if let Needle::Value(planted, spelling) = found.needle {
            let (key, value) = (planted.key, planted.value);
            let (location, spelled) = (found.location.clone(), spelling.in_words());
            let text = format!("value {value} of key {key} stands in the clear{spelled}");
            // Each spelling comes from another piece of code.
            let cause = format!("{}{spelled}", found.place);
            findings.add_by_cause(ID, Anomaly::CanaryInTheClear, cause, location, text);
        }
    }

    fn verdict(&mut self, all: &mut Gathered<'_>) -> Basis {
        let counted = [Place::Tables, Place::Snapshots, Place::TableLogs];
        let counted = counted.map(|place| all.tally.total(place));
        let is_late = |clear_allowed| clear_allowed > ClearAllowed::Anywhere;
        let is_about = all.known.storage_cutover > 0
            || counted.iter().any(|counts| counts.envelopes > 0)
            || all
                .known
                .planted()
                .iter()
                .any(|one| is_late(one.clear_allowed));
        is_about.then(|| {
            if all.known.subject.canaries.is_none() {
                let reason = "which values were written is not known, so none was looked for";
                return Err(reason.to_owned());
            }
            if all.known.subject.encrypts_itself {
                let planted = all.known.planted().len();
                let none = |text| format!("none of {planted} canaries in any byte; {text}");
                return all.room_for_values().map(none);
            }
            if all.known.storage_cutover == 0 {
                return Err("no sidecar names phase 1's cutover".to_owned());
            }
            let by_right: u64 = counted.iter().map(|counts| counts.clear_by_right).sum();
            Ok(format!(
                "none of {} canaries where it must not be; {by_right} older values in the clear",
                all.known.planted().len()
            ))
        })
    }
}
