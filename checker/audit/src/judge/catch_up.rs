//! CONV: after the last write, every replica that serves catches up. How far each is comes from the nodes'
//! own answers; what they have is compared on their disks.

use std::path::Path;

use keyquake_invariants::Anomaly;
use keyquake_judge::{Location, Place};

use super::CONVERGED as ID;
use crate::evidence::CatchUp;
use crate::finding::Findings;

/// Adds a finding for each replica that stood still behind the others, unless the machine was `starved`.
///
/// # Errors
/// Which replicas were still advancing, did not answer, or had no time to: they might have caught up later.
pub(super) fn judge(
    replicas: &CatchUp,
    starved: Option<&str>,
    findings: &mut Findings,
) -> Result<(), String> {
    let mut unknown = Vec::new();
    let (index, waited) = (replicas.index, replicas.waited_ns / 1_000_000_000);
    let due = replicas.nodes.iter().filter(|one| one.excused.is_none());
    for one in due {
        let node = &one.node;
        match one.applied {
            Some(applied) if applied >= index => {}
            Some(applied) if one.moved => unknown.push(format!(
                "{node} was still catching up after {waited} s: it had come to index {applied} of {index}"
            )),
            Some(applied) => {
                let text = format!(
                    "{node} stands at applied index {applied}, and others at {index}: all faults had healed, \
                     nothing was written, and in {waited} s it did not move"
                );
                let location = Location::new(node, Place::Tables, Path::new("")).index(applied);
                match starved {
                    Some(why) => unknown.push(format!("{text}; but {why}")),
                    None => findings.add(ID, Anomaly::ReplicaBehind, location, text),
                }
            }
            None => unknown.push(format!(
                "{node} runs, and did not say in {waited} s how far it is"
            )),
        }
    }
    match unknown.is_empty() {
        true => Ok(()),
        false => Err(unknown.join("; ")),
    }
}
