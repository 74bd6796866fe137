//! Checks CONV: after the last write, all replicas catch up and have the same state, and no file was rolled back to
//! an older version.

use std::collections::BTreeMap;

use keyquake_record::counted;

use super::replicas::Replicas;
use super::rollback::Rollbacks;
use super::{AuditState, Basis, CONVERGED, DiskInvariant, InvariantChecker, catch_up};
use crate::disk::DEFAULT_GROUP;
use crate::inspect::{DiskSnapshot, Need};
use crate::violation::Violations;

pub(super) const INVARIANT: DiskInvariant = DiskInvariant {
    id: CONVERGED,
    needs: &[Need::Disks, Need::Kek],
    new_checker: |_, _| Box::new(Groups::default()),
};

#[derive(Default)]
struct Convergence {
    replicas: Replicas,
    rollbacks: Rollbacks,
}

/// The convergence checker of each Raft group. Groups are compared separately.
#[derive(Default)]
struct Groups(BTreeMap<u64, Convergence>);

impl InvariantChecker for Groups {
    fn see(&mut self, disk: &DiskSnapshot<'_>, findings: &mut Violations) {
        let group = self.0.entry(disk.node.group).or_default();
        group.see(disk, findings);
    }

    fn verdict(&mut self, all: &mut AuditState<'_>) -> Option<Basis> {
        // The progress of the replicas can be checked even if no disk is readable.
        self.0.entry(DEFAULT_GROUP).or_default();
        let has_several = self.0.len() > 1;
        let (mut held, mut unknown) = (Vec::new(), Vec::new());
        for (&group, convergence) in &mut self.0 {
            let name = |text| {
                if has_several {
                    format!("group {group}: {text}")
                } else {
                    text
                }
            };
            match convergence.verdict(group, all) {
                Some(Ok(text)) => held.push(name(text)),
                Some(Err(text)) => unknown.push(name(text)),
                None if has_several && all.known.subject.nodes.len() > 1 => {
                    unknown.push(name(
                        "fewer than two nodes have a readable state".to_owned(),
                    ));
                }
                None => {}
            }
        }
        let rows = self.0.values().map(|group| group.replicas.rows()).sum();
        if unknown.is_empty() {
            (!held.is_empty()).then(|| Basis::new(rows, Ok(held.join("; "))))
        } else {
            Some(Basis::new(rows, Err(unknown.join("; "))))
        }
    }
}

impl Convergence {
    fn see(&mut self, disk: &DiskSnapshot<'_>, findings: &mut Violations) {
        if disk.node.is_final() {
            self.replicas.see(disk);
        }
        let evidence = disk.known.evidence();
        let (name, time_ns) = (disk.node.name, disk.node.time_ns);
        if evidence.is_none_or(|evidence| !evidence.is_tampered(name, time_ns)) {
            self.rollbacks.see(disk, findings);
        }
    }

    fn verdict(&mut self, group: u64, all: &mut AuditState<'_>) -> Option<Result<String, String>> {
        let evidence = all.known.evidence();
        let excused = |node: &str| evidence.and_then(|evidence| evidence.excused(node));
        let mut compared = self.replicas.compare(
            all.clocks.entry(group).or_default(),
            &excused,
            &mut all.findings,
        );
        // A Raft group other than the default one is legitimately empty if none of the workloads' keys belongs to it.
        if group != DEFAULT_GROUP && self.replicas.are_all_empty() {
            compared = Ok("All replicas are empty".to_owned());
        }
        if let Some(evidence) = evidence
            && let Some(replicas) = evidence.index.catch_up(group)
        {
            let starved = evidence.starved_at_the_end();
            let caught_up =
                catch_up::check_progress(replicas, starved.as_deref(), &mut all.findings);
            compared = caught_up.and(compared);
        }
        let rows = self.rollbacks.rows;
        if let Some(reason) = compared.as_mut().ok().filter(|_| rows > 0) {
            *reason += &format!("; no rollback in {}", counted(rows, "row comparison"));
        }
        // A group with one member has no replicas to compare, even if spares or removed members have data directories.
        let members = evidence.and_then(|evidence| evidence.index.catch_up(group));
        let has_one_member = members.is_some_and(|members| members.nodes.len() == 1);
        let applies = self.replicas.several() && !has_one_member || all.tally.missing.nodes() > 0;
        applies.then_some(compared)
    }
}
