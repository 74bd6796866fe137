//! The signatures that findings had before [`ID_VERSION`](crate::ID_VERSION) 1. Users' files still contain their IDs.
//! No current signature depends on this module.
//!
//! In an acceptance without a version, an outage of writes includes an outage of all requests, and either of these
//! includes an outage during a fault.

use keyquake_invariants::{Anomaly, Invariant};
use keyquake_judge::{InvariantVerdict, Violation};

use super::former::former_name;
use crate::context::FindingContext;
use crate::defects::clients::Symptom;
use crate::defects::{
    Defect, DefectGroup, Kind, Name, clients, disks, exits, keyless, outages, steps,
};
use crate::earlier_ids::EarlierIds;
use crate::log_template::log_template;
use crate::roles::role;
use crate::signature::Signature;

const ROW_DIFFERENCES: [Anomaly; 2] = [Anomaly::RowDiffers, Anomaly::RowMissing];

/// Names the defects of one run by the rules of ID version 0.
pub struct EarlierNaming<'a> {
    context: &'a FindingContext,
    /// The signature of all ordering anomalies, which were named after the most general role in the run.
    order: String,
    /// The signature of all differences between replicas, which were named after the largest one with a mechanism.
    difference: Option<String>,
}

impl<'a> EarlierNaming<'a> {
    pub fn of(invariants: &[InvariantVerdict], context: &'a FindingContext) -> Self {
        let all = invariants
            .iter()
            .flat_map(|invariant| invariant.findings.iter().map(|one| (&*invariant.id, one)));
        let roles = all
            .clone()
            .filter(|(id, one)| {
                clients::without_protocol(id, one, context)
                    .is_some_and(|name| name.kind == Kind::Responses(Symptom::Order))
            })
            .filter_map(|(_, one)| role(one, context, &context.released_faults));
        let largest = all
            .filter(|(_, one)| one.is_any(&ROW_DIFFERENCES) && one.mechanism.is_some())
            .max_by_key(|(_, one)| one.places);
        EarlierNaming {
            context,
            order: clients::stale_reads(roles.max()).signature,
            difference: largest.map(|(id, one)| of_disk(id, one)),
        }
    }

    pub fn ids(&self, group: &DefectGroup<'_>) -> EarlierIds {
        let catch_alls = group.all().filter_map(|one| one.catch_all.as_deref());
        EarlierIds {
            catch_alls: catch_alls
                .map(|text| Signature::of_store(self.context.store.as_deref(), text))
                .collect(),
            renamed: self.renamed(group),
            former: former(group),
            lacks_circumstances: false,
        }
    }

    /// Returns the earlier signatures of a group, or nothing if none of them has changed.
    fn renamed(&self, group: &DefectGroup<'_>) -> Vec<Signature> {
        // The root cause's signature comes first, even if it is unchanged. Otherwise, a user who accepted only a
        // symptom would implicitly accept the root cause too.
        let mut all = Vec::from_iter(group.all().map(|one| self.signature(one)));
        all.extend(outage_alternatives(&all[0], group.first.violation));
        let mut renamed = Vec::new();
        if all.iter().any(|one| *one != group.first.name.signature) {
            for signature in all {
                let signature = Signature::of_store(self.context.store.as_deref(), &signature);
                if !renamed.contains(&signature) {
                    renamed.push(signature);
                }
            }
        }
        renamed
    }

    fn signature(&self, defect: &Defect<'_>) -> String {
        let (invariant, violation, context) = (defect.invariant, defect.violation, self.context);
        if keyless::is_witness(defect) {
            defect.name.signature.clone()
        } else if violation.is_any(&exits::EXITS) {
            of_exit(violation, exits::NO_REASON)
        } else if invariant == Invariant::RolRestart && violation.anomaly == Anomaly::MemberUnserved
        {
            // A restarted node that only returns errors was reported as a failed restart.
            exits::signature(exits::NO_REASON)
        } else if let Some(reason) = steps::failed_start(violation, context) {
            of_exit(violation, &reason)
        } else if let Some((subject, observed)) = steps::outcome(violation) {
            let (result, _) = steps::mismatch(steps::expected(violation, context), &observed);
            format!(
                "{invariant}: {}: {result}",
                steps::without_nodes(&subject.key)
            )
        } else if invariant == Invariant::Avail && violation.anomaly == Anomaly::MajorityUnserved {
            outages::DURING_FAULT.to_owned()
        } else if let Some(name) = outages::name(invariant, violation, context) {
            name.signature
        } else if let Some(name) = clients::without_protocol(invariant, violation, context) {
            self.of_response(invariant, violation, name)
        } else {
            let shared = self
                .difference
                .clone()
                .filter(|_| violation.is_any(&ROW_DIFFERENCES));
            shared.unwrap_or_else(|| of_disk(invariant, violation))
        }
    }

    fn of_response(&self, invariant: &str, violation: &Violation, current: Name) -> String {
        let mut symptom = Symptom::of(violation);
        if let Some((scope, _)) = clients::rollout_scope(invariant)
            && !violation.is_any(&[Anomaly::Unreadable, Anomaly::Unavailable])
        {
            if invariant == Invariant::RolBarrier {
                symptom = symptom.min(Symptom::Lost);
            }
            return format!("clients: {}{scope}", symptom.description());
        }
        let workload = violation.about.as_deref().unwrap_or("objects");
        match current.kind {
            Kind::Revisions => "clients: wrong revisions".to_owned(),
            Kind::Objects(_) if !matches!(workload, "commands" | "counter") => {
                // An addition that found its own element was reported as a value that nobody wrote.
                if violation.anomaly == Anomaly::DuplicateWrite && workload != "watch" {
                    symptom = Symptom::Corrupt;
                }
                format!("clients: {workload}: {}", symptom.description())
            }
            Kind::Responses(Symptom::Order) => self.order.clone(),
            Kind::Responses(Symptom::Lost) | Kind::PowerLoss => {
                if symptom == Symptom::Lost && self.is_next_fault_a_power_loss(violation) {
                    clients::LOST_WITH_POWER.to_owned()
                } else {
                    format!("clients: {}", symptom.description())
                }
            }
            _ => current.signature,
        }
    }

    fn is_next_fault_a_power_loss(&self, violation: &Violation) -> bool {
        let faults = &self.context.released_faults;
        let next = clients::last_write(violation, self.context).and_then(|write| {
            faults
                .active(write.invoked_ns, write.last_ns())
                .or_else(|| faults.next(write.last_ns()))
        });
        next.is_some_and(|fault| fault.loses_until_ns.is_some())
    }
}

/// Returns the signatures that a group's members had before findings were named by their cause.
fn former(group: &DefectGroup<'_>) -> Vec<Signature> {
    let mut all = Vec::from_iter(group.all().map(|one| {
        let about = one.about_file(one.violation.location.file.as_deref());
        former_name(
            one.invariant,
            &one.violation.anomaly,
            about.as_deref(),
            log_line(one.violation),
        )
    }));
    all.sort();
    all.dedup();
    all
}

/// Returns the signature of a failed process. `fallback` is the reason to use if none was logged.
fn of_exit(violation: &Violation, fallback: &str) -> String {
    let reason = |line| {
        exits::error_name(line)
            .map_or_else(|| log_template(&exits::without_logger(line)), str::to_owned)
    };
    let logged = log_line(violation)
        .map(reason)
        .filter(|reason| !reason.is_empty());
    exits::signature(logged.as_deref().unwrap_or(fallback))
}

/// Returns the log line that earlier releases would have recorded. They had none for a failed restart.
fn log_line(violation: &Violation) -> Option<&str> {
    let line = violation.said.as_deref();
    line.filter(|_| violation.anomaly != Anomaly::FailedRestart)
}

fn of_disk(invariant: &str, violation: &Violation) -> String {
    let detail = if disks::is_leak(invariant) {
        violation.location.file.as_deref().map(disks::purpose)
    } else {
        violation
            .mechanism
            .as_deref()
            .filter(|_| !violation.is_any(&[Anomaly::ClearAboveCutover, Anomaly::OldKeyUsed]))
    };
    disks::signature(invariant, disks::canonical(&violation.anomaly, detail))
}

/// Returns the other signatures that earlier releases may have given to an outage.
///
/// They named an outage after the first of several detectors that noticed it. That detector may have seen only the
/// writes, or ignored that a fault was active. A verdict does not show which one would have been first.
fn outage_alternatives(signature: &str, violation: &Violation) -> Vec<String> {
    let [all, writes] = ["operations", "writes"].map(|what| outages::unavailable(what, violation));
    if signature == outages::DURING_FAULT {
        vec![all, writes]
    } else if signature == all {
        vec![writes]
    } else {
        Vec::new()
    }
}
