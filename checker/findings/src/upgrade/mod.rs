//! Resolves the IDs, and reads the occurrences, that earlier versions stored.
//!
//! An ID is a hash, so it cannot be converted without its run. The old naming rules therefore remain.

mod former;
pub(crate) mod naming;
mod stored;

use keyquake_invariants::Anomaly;

use crate::occurrence::FindingOccurrence;
use crate::signature::Signature;

impl FindingOccurrence {
    /// Returns whether the defect has this ID, or had it in an earlier version.
    pub fn has_id(&self, id: &str) -> bool {
        self.names().any(|name| name.id().eq_ignore_ascii_case(id))
    }

    /// Returns the defect's current signature, followed by its signatures in earlier versions.
    pub fn names(&self) -> impl Iterator<Item = &Signature> {
        let ids = &self.earlier;
        let catch_alls = (ids.catch_alls.iter()).filter(|name| !ids.renamed.contains(name));
        let earlier = catch_alls.chain(&ids.renamed).chain(&ids.former);
        std::iter::once(&self.signature).chain(earlier.filter(|name| **name != self.signature))
    }

    /// Returns whether `is_wanted` matches the name that this or a later ID version gives to the defect.
    pub fn was_named(&self, id_version: u32, is_wanted: impl Fn(&Signature) -> bool) -> bool {
        let ids = &self.earlier;
        // Before violations were grouped by cause, each had a signature of its own, so all of them must match.
        let is_former = || !ids.former.is_empty() && ids.former.iter().all(&is_wanted);
        is_wanted(&self.signature)
            || id_version < 2 && ids.catch_alls.iter().any(&is_wanted)
            || id_version < 1 && (self.released_names().any(&is_wanted) || is_former())
    }

    /// Returns the signatures that ID version 0 may have given to the defect itself, as opposed to its symptoms.
    /// Only an outage has more than one.
    pub(crate) fn released_names(&self) -> impl Iterator<Item = &Signature> {
        let outages = [Anomaly::Unavailable, Anomaly::MajorityUnserved];
        let is_outage = Anomaly::is_among(&self.anomaly, &outages);
        let renamed = self.earlier.renamed.iter();
        renamed.take(if is_outage { usize::MAX } else { 1 })
    }
}
