//! Checks ENC-KEYS-SECRET: no KEK, unwrapped DEK or key of a store file appears in any file.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use keyquake_invariants::{Anomaly, Invariant};
use keyquake_record::{StoreKeys, counted};

use super::{AuditState, Basis, DiskInvariant, InvariantChecker};
use crate::evidence::SidecarCopy;
use crate::inspect::{Known, Need, Needle, Occurrence};
use crate::report::Scanned;
use crate::scan::SHORTEST_BYTES;
use crate::violation::{Violations, violation};
use crate::{Location, Place};

const ID: Invariant = Invariant::EncKeysSecret;
pub(super) const INVARIANT: DiskInvariant = DiskInvariant {
    id: ID,
    needs: &[Need::Disks, Need::Kek],
    new_checker: |_, _| Box::new(KeysSecret),
};

struct KeysSecret;

impl InvariantChecker for KeysSecret {
    fn occurs(&mut self, found: &Occurrence<'_>, findings: &mut Violations) {
        if let Needle::Key(secret) = found.needle {
            let (name, location) = (&secret.name, found.location.clone());
            let text = format!(
                "the {name} is exposed {} (encoding: {})",
                found.whereabouts, secret.spelling
            );
            // One leak usually writes a key to many locations, so report them as a single violation.
            let cause = format!("{name}, {}", found.file_kind());
            let mut leak = violation(Anomaly::KeyInTheClear, location, text);
            leak.mechanism.clone_from(&found.statement);
            findings.push_by_cause(ID, Anomaly::KeyInTheClear, cause, leak);
        }
    }

    fn verdict(&mut self, all: &mut AuditState<'_>) -> Option<Basis> {
        if let Some(evidence) = all.known.evidence() {
            accessible_sidecars(&evidence.index.sidecars, &mut all.findings);
        }
        let scanned = &all.tally.scanned;
        if let Some(keys) = all.known.store_keys() {
            return of_store_file(keys, all.known.recovered_keys.len(), scanned);
        }
        (all.known.kek.is_some() || all.tally.missing.has_no_kek()).then(|| {
            let keys = keys_in_use(all.known);
            if scanned.bytes == 0 {
                return Basis::new(keys, Err("There were no bytes to scan".to_owned()));
            }
            let summary = format!(
                "No KEK or DEK exposed: scanned {} in {}",
                counted(scanned.bytes, "byte"),
                counted(scanned.files, "file")
            );
            Basis::optional(keys, "No node ran with encryption enabled", summary)
        })
    }
}

/// Returns `None` if keyquake knows none of the store's keys.
fn of_store_file(keys: &StoreKeys, recovered: usize, scanned: &Scanned) -> Option<Basis> {
    let count = keys.secrets.len() + recovered;
    let short = keys
        .secrets
        .iter()
        .find(|(_, text)| text.len() < SHORTEST_BYTES);
    let reason = match (&keys.secrets_error, short) {
        (Some(error), _) => Err(format!("The store's secrets are unknown: {error}")),
        (_, Some((name, _))) => Err(format!(
            "The {name} is too short to search for; it needs {SHORTEST_BYTES} characters"
        )),
        _ if keys.secrets.is_empty() => return None,
        _ if scanned.bytes == 0 => Err("There were no bytes to scan".to_owned()),
        _ => Ok(format!(
            "No key exposed: scanned {} in {} for {}",
            counted(scanned.bytes, "byte"),
            counted(scanned.files, "file"),
            counted(count, "known key")
        )),
    };
    let unknown = "keys that the store generates (keyquake does not know them)";
    Some(Basis::new(count as u64, reason).except((recovered == 0).then(|| unknown.to_owned())))
}

/// Returns the number of keys that the nodes could have exposed: the DEKs, and the KEK if any node loaded it.
fn keys_in_use(known: &Known<'_>) -> u64 {
    let at_the_end = known.sidecars().map(|(_, sidecar)| sidecar);
    let sidecars = at_the_end.chain(known.states.all().map(|(_, sidecar)| sidecar));
    let deks = BTreeSet::from_iter(sidecars.flat_map(|sidecar| sidecar.keys.keys()));
    let mut processes = known
        .evidence()
        .into_iter()
        .flat_map(|one| &one.index.loads);
    let has_kek = !deks.is_empty() || processes.any(|process| process.capable);
    deks.len() as u64 + u64::from(has_kek)
}

/// Reports sidecars that a node wrote with group or world permissions.
fn accessible_sidecars(states: &[SidecarCopy], findings: &mut Violations) {
    let mut last_pids = BTreeMap::new();
    for state in states {
        // Skip the first version of a sidecar after a restart. keyquake may have written it while tampering with the
        // node's files or restoring them.
        let last_pid = last_pids.insert(&state.node, state.pid);
        let is_by_node = last_pid.is_none_or(|pid| pid.is_some() && pid == state.pid);
        if let Some(mode) = state.mode.filter(|mode| is_by_node && mode & 0o077 != 0) {
            let file = Path::new(state.file.as_deref().unwrap_or_default());
            let location = Location::new(&state.node, Place::Other, file);
            let text = format!(
                "the sidecar has mode {mode:04o}; only its owner may have access to it (0600)"
            );
            findings.add_by_cause(ID, Anomaly::KeyFileAccessible, "sidecar", location, text);
        }
    }
}
