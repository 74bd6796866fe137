//! The part of CONV that checks that every serving replica catches up after the last write.
//!
//! It uses the applied index that each node reports. The data on the nodes' disks is compared separately.

use std::path::Path;

use keyquake_invariants::Anomaly;
use keyquake_record::{Location, Place};

use super::CONVERGED as ID;
use crate::evidence::CatchUp;
use crate::violation::Violations;

/// Adds a violation for each lagging replica that made no progress, unless the host was `starved` of CPU.
///
/// # Errors
/// Returns a description of the replicas that were still advancing, did not respond, or were starved of CPU. They
/// might have caught up later.
pub(super) fn check_progress(
    replicas: &CatchUp,
    starved: Option<&str>,
    findings: &mut Violations,
) -> Result<(), String> {
    let mut unknown = Vec::new();
    let (index, waited) = (replicas.index, replicas.waited_ns / 1_000_000_000);
    let due = replicas.nodes.iter().filter(|one| one.excused.is_none());
    for one in due {
        let node = &one.node;
        match one.applied {
            Some(applied) if applied >= index => {}
            Some(applied) if one.moved => unknown.push(format!(
                "{node} was still catching up after {waited} s (at index {applied} of {index})"
            )),
            Some(applied) => {
                let text = format!(
                    "{node} is stuck at applied index {applied} while other replicas reached {index}; it did not \
                     catch up in {waited} s, with all faults healed and no new writes"
                );
                let location = Location::new(node, Place::Tables, Path::new("")).index(applied);
                match starved {
                    Some(why) => unknown.push(format!("{text}; however, {why}")),
                    None => findings.add(ID, Anomaly::ReplicaBehind, location, text),
                }
            }
            None => unknown.push(format!(
                "{node} is running but did not report its applied index within {waited} s"
            )),
        }
    }
    if unknown.is_empty() {
        Ok(())
    } else {
        Err(unknown.join("; "))
    }
}
