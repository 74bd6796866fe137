//! Checks the part of ENC-ROTATE that needs only a store file's `active-key` query: the key version never decreases.

use std::collections::BTreeMap;
use std::path::Path;

use keyquake_invariants::{Anomaly, Invariant};
use keyquake_record::{Location, Place, ReportedVersion};

use crate::evidence::RunEvidence;
use crate::violation::{Violations, violation};
use crate::wording::seconds;

/// The fault-free time for which a restarted node may report an older version, while it replays its log.
const REPLAY_NS: u64 = 5_000_000_000;

pub(super) fn check(
    evidence: &RunEvidence,
    versions: &[ReportedVersion],
    findings: &mut Violations,
) {
    let mut report = |node: &str, time_ns: u64, text: String| {
        let location = Location::new(node, Place::Answer, Path::new(""));
        let mut found = violation(Anomaly::KeyVersionRegressed, location, text);
        found.time_ns = Some(time_ns);
        findings.push_by_cause(
            Invariant::EncRotate,
            Anomaly::KeyVersionRegressed,
            "",
            found,
        );
    };
    let intact = || {
        versions
            .iter()
            .filter(|one| !evidence.is_tampered(&one.node, one.until_ns))
    };
    let mut highest = BTreeMap::<&str, &ReportedVersion>::new();
    for now in intact() {
        let before = highest.entry(&now.node).or_insert(now);
        if now.version >= before.version {
            *before = now;
        } else if now.pid == before.pid || now.fault_free_ns >= REPLAY_NS {
            let text = format!(
                "{} reported key version {} at {}, but version {} at {}",
                now.node,
                before.version,
                seconds(before.until_ns),
                now.version,
                seconds(now.from_ns)
            );
            report(&now.node, now.from_ns, text);
        }
    }
    // A crash can undo a rotation before any node is polled, so also use the versions that the steps observed.
    for later in &evidence.rotations {
        let mut earlier = evidence
            .rotations
            .iter()
            .filter(|one| one.confirmed_ns < later.started_ns);
        if let Some(earlier) = earlier.find(|one| one.version >= later.version) {
            let text = format!(
                "a rotation created key version {} at {}, although version {} was already active at {}",
                later.version,
                seconds(later.confirmed_ns),
                earlier.version,
                seconds(earlier.confirmed_ns)
            );
            report(&later.node, later.confirmed_ns, text);
        }
    }
    // A single node may lag, but a majority includes one that has the newest key.
    let finals = Vec::from_iter(intact().filter(|one| one.is_final));
    let members = evidence
        .index
        .settled
        .as_ref()
        .map_or(highest.len(), |all| all.nodes.len());
    let polled = intact().map(|one| (one.version, one.from_ns));
    let rotated = evidence
        .rotations
        .iter()
        .map(|one| (one.version, one.confirmed_ns));
    if let Some(last) = finals.iter().max_by_key(|one| one.version)
        && let Some((version, time_ns)) = polled.chain(rotated).max()
        && finals.len() * 2 > members
        && last.version < version
    {
        let text = format!(
            "key version {version} was active at {}, but no node reported more than version {} at the end of the run",
            seconds(time_ns),
            last.version
        );
        report(&last.node, last.from_ns.max(time_ns), text);
    }
}
