//! Audits the disks of a run and converts the result for the checker.
//!
//! A run with encryption keys gets a full audit of the final disks and of the evidence collected during the run. For
//! a run without keys, the audit compares the replicas and verifies that the canary scan works.

use std::collections::BTreeSet;
use std::iter;

use elle_rs::history::Key;
use keyquake_audit::Audit;
use keyquake_invariants::Invariant;
use keyquake_judge::{
    DiskResults, EncryptionStats, InvariantVerdict, Location, Verdict, Violation,
};

use super::StoredRun;

/// Audits the disks. If they can't be read, the invariants that need them are inconclusive.
pub fn audit(run: &StoredRun) -> (DiskResults, Option<Audit>) {
    let audited = run
        .subject()
        .map_err(|error| format!("{error:#}"))
        .and_then(|subject| keyquake_audit::audit(&subject).map_err(|error| error.to_string()));
    match audited {
        Ok(audit) => (results(run, &audit), Some(audit)),
        Err(reason) => (unreadable(run, &reason), None),
    }
}

/// Returns what the audit of an encrypted run covered.
pub fn encryption_stats(audit: &Audit) -> EncryptionStats {
    use Invariant::{EncKeysSecret, EncNonce, EncPlain, EncRotate};
    let mut absent =
        Vec::from_iter(keyquake_audit::audited_invariants().filter(|id| {
            id.as_str().starts_with("ENC-") && audit.invariant(id.as_str()).is_none()
        }));
    // Start with the checks that any store can get, because a short summary omits the end of the list.
    absent.sort_by_key(|id| !matches!(id, EncPlain | EncNonce | EncKeysSecret | EncRotate));
    EncryptionStats {
        ciphertexts: audit.nonces,
        not_applicable: absent.into_iter().map(String::from).collect(),
    }
}

fn results(
    StoredRun {
        dir, plan, info, ..
    }: &StoredRun,
    audit: &Audit,
) -> DiskResults {
    // Without a register or list workload, no value is known to be on the disks. Skip SELF-NONEMPTY in that case,
    // unless the run has encryption keys.
    let has_values = plan.workloads.iter().any(|one| one.name.model.is_none());
    let may_be_empty = !plan.needs_keys() && !has_values;
    let prefix = format!("{}/", dir.path().display());
    let invariants = audit
        .invariants
        .iter()
        .filter(|one| !(may_be_empty && one.id == Invariant::SelfNonempty))
        .map(|one| InvariantVerdict {
            findings: Vec::from_iter(one.findings.iter().map(|found| in_run(found, &prefix))),
            ..one.clone()
        });
    // Unreadable data may have exercised a required invariant, so don't report that the run failed to exercise it.
    let hidden = audit
        .uncheckable
        .iter()
        .filter(|id| {
            plan.require.iter().any(|required| required == id.as_str())
                && audit.invariant(id.as_str()).is_none()
        })
        .filter_map(|id| Some(inconclusive(*id, audit.unknown_format.clone()?)));
    // A value can be reported as never stored only if the store has retained all versions since before the run started.
    // Otherwise the store may have removed the value's version.
    let started = info.as_ref().map(|info| info.started.as_millisecond());
    let started_ms = started.ok().and_then(|ms| u64::try_from(ms).ok());
    let never_stored = audit
        .never_stored
        .as_ref()
        .filter(|all| started_ms > Some(all.since_ms));
    DiskResults {
        invariants: invariants.chain(hidden).collect(),
        never_stored: never_stored.map_or(Vec::new(), |all| all.values.clone()),
        written_twice: audit.written_twice.clone(),
    }
}

fn unreadable(StoredRun { plan, .. }: &StoredRun, reason: &str) -> DiskResults {
    let needed = [
        (plan.all_nodes() > 1).then_some(Invariant::Conv),
        plan.needs_keys().then_some(Invariant::SelfNonempty),
    ];
    let invariants = needed
        .into_iter()
        .flatten()
        .map(|id| inconclusive(id, format!("the disks could not be audited: {reason}")));
    DiskResults {
        invariants: invariants.collect(),
        ..DiskResults::default()
    }
}

fn inconclusive(id: Invariant, reason: String) -> InvariantVerdict {
    InvariantVerdict {
        id: id.into(),
        verdict: Verdict::Inconclusive,
        reason,
        findings: Vec::new(),
        exercised: Some(0),
        unchecked: Vec::new(),
    }
}

/// Converts an audit finding for the run's verdict. Appends the locations to the explanation, and makes paths
/// relative to the run directory.
fn in_run(found: &Violation, run: &str) -> Violation {
    let relative = |location: &Location| {
        let file = location
            .file
            .as_deref()
            .map(|file| file.strip_prefix(run).unwrap_or(file).to_owned());
        Location {
            file,
            ..location.clone()
        }
    };
    let all = || iter::once(&found.location).chain(&found.also);
    let keys: BTreeSet<Option<Key>> = all().map(|one| one.key).collect();
    let ops: BTreeSet<u64> = all().filter_map(|one| one.op).collect();
    Violation {
        key: keys.first().copied().flatten().filter(|_| keys.len() == 1),
        ops: ops.into_iter().collect(),
        explanation: format!("{} ({})", found.explanation, found.whereabouts()).replace(run, ""),
        location: relative(&found.location),
        also: found.also.iter().map(relative).collect(),
        ..found.clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn converted_finding_keeps_its_locations() {
        use std::path::Path;

        use keyquake_judge::Place;

        let table = Path::new("/runs/a/nodes/n2/fsm.db");
        let location = Location::new("n2", Place::Tables, table);
        let written = |op, key| Location {
            op: Some(op),
            key: Some(key),
            ..location.clone().index(75)
        };
        let mut found = Violation {
            anomaly: "clear-value".to_owned(),
            location: written(9, 3),
            explanation: "the value is in plaintext".to_owned(),
            places: Some(7),
            also: vec![written(4, 3), written(9, 3)],
            ..Violation::default()
        };
        let converted = in_run(&found, "/runs/a/");
        assert_eq!((converted.key, &converted.ops[..]), (Some(3), &[4, 9][..]));
        assert_eq!((converted.places, converted.also.len()), (Some(7), 2));
        let json = serde_json::to_value(&converted.also[0]).unwrap();
        let expected =
            serde_json::json!({"node": "n2", "file": "nodes/n2/fsm.db", "log_index": 75});
        assert_eq!(json, expected);
        found.also.push(written(4, 8));
        assert_eq!(
            in_run(&found, "/runs/a/").key,
            None,
            "the locations have different keys"
        );
    }
}
