//! LIN: every register's history is linearizable.

use std::collections::{BTreeMap, BTreeSet};

use elle_rs::Finding;
use elle_rs::certificate::{Certificate, CertifiedPart};
use elle_rs::history::{Action, Event, Key};
use elle_rs::linear::{ModelName, Options, Outcome, certificate, check_run};
use keyquake_invariants::Invariant;
use keyquake_record::{InvariantVerdict, Leadership, changes, counted, grouped};

use crate::certified::{Certified, OPERATIONS_MAX};
use crate::expectations::Expectations;
use crate::judgement::Stats;
use crate::run::{
    Checker, Run, Workload, anomalies, first_few, inconclusive, unexercised, valid, violated,
    workload_of,
};
use crate::stale_read::{self, StaleRead};
use crate::{invalid_values, register_views};

const ID: Invariant = Invariant::Lin;

/// The search budget for a view of a register. It is small, because the verdict is already known.
const VIEW_BUDGET: u64 = 100_000;

struct KeyViolation {
    key: Key,
    violation: Finding,
    /// The node that served the violation's last operation, if that is a read.
    reader: Option<u16>,
    stale_read: Option<StaleRead>,
}

/// Adds the details from the history to violations, of which there is at most one per key.
fn with_details(run: &Run<'_>, mut findings: Vec<(Key, Finding)>) -> Vec<KeyViolation> {
    let mut stale_reads = stale_read::find(run, &mut findings);
    let reader = |violation: &Finding| {
        let position = run
            .events
            .binary_search_by_key(violation.ops.last()?, Event::index);
        match &run.events[position.ok()?] {
            Event::Op(op) if !changes(&op.action) => op.node,
            _ => None,
        }
    };
    let violations = findings.into_iter().map(|(key, mut violation)| {
        violation.explanation.insert_str(0, &format!("key {key}: "));
        KeyViolation {
            key,
            reader: reader(&violation),
            violation: invalid_values::name(run, violation),
            stale_read: stale_reads.remove(&key),
        }
    });
    violations.collect()
}

/// The results of all registers that have been checked so far.
#[derive(Default)]
pub(crate) struct Registers {
    keys: usize,
    operations: u64,
    pending: u64,
    refused: u64,
    /// Whether any response revealed the value of a register. Writes alone are linearizable in any order.
    is_observed: bool,
    /// The first violation of each register.
    violations: Vec<KeyViolation>,
    /// The violations in the [views](register_views) of the violated registers.
    in_views: Vec<KeyViolation>,
    undecided: Vec<(Key, String)>,
    /// Each register's contribution to the certificate.
    certified: BTreeMap<Key, CertifiedPart>,
}

impl Checker for Registers {
    fn check_keys(&mut self, run: &Run<'_>) {
        self.is_observed |= run.operations().any(|one| {
            one.response.is_some()
                && !matches!(one.action(), Action::Write { .. } | Action::Txn { .. })
        });
        let mut findings = Vec::new();
        // Ignore the error if invocations and completions can't be paired, because SELF-HISTORY reports it.
        for register in check_run(run.events, Options::BUDGET).unwrap_or_default() {
            let (key, part) = (register.key, register.part);
            self.keys += 1;
            self.operations += part.operations;
            self.pending += part.pending;
            self.refused += register.refused;
            if part.operations > 0 {
                self.certified
                    .extend(part.certified().map(|part| (key, part)));
            }
            match part.outcome {
                Outcome::Valid { .. } => {}
                Outcome::Violated {
                    finding: violation, ..
                } => findings.push((key, violation)),
                Outcome::Undecided { reason } => self.undecided.push((key, reason)),
            }
        }
        if !findings.is_empty() {
            let keys = findings.iter().map(|(key, _)| *key).collect();
            self.violations.extend(with_details(run, findings));
            register_views::each(run, &keys, |events| {
                let registers = check_run(events, VIEW_BUDGET).unwrap_or_default();
                let findings = registers
                    .into_iter()
                    .filter_map(|one| match one.part.outcome {
                        Outcome::Violated {
                            finding: violation, ..
                        } => Some((one.key, violation)),
                        _ => None,
                    });
                self.in_views.extend(with_details(run, findings.collect()));
            });
        }
        if self.operations > OPERATIONS_MAX {
            self.certified.retain(|_, part| part.proof.is_some());
        }
    }

    fn verdict(
        mut self: Box<Self>,
        run: &Run<'_>,
        _: &Expectations,
        certified: &mut Vec<Certified>,
    ) -> Option<InvariantVerdict> {
        if !run.has(Workload::Register) {
            return None;
        }
        if let Some(verdict) = run.malformed(ID) {
            certified.push(Certified::nothing(&verdict));
            return Some(verdict);
        }
        let parts = std::mem::take(&mut self.certified);
        let operations = self.operations;
        let verdict = self.conclude(&run.observed.leaders);
        certified.push(Certified::new(&verdict, run.stats, operations, |entries| {
            certify(parts, run.stats, entries)
        }));
        Some(verdict)
    }
}

impl Registers {
    /// Returns the first violation of each anomaly per key, and per node and workload.
    fn distinct_violations(mut self) -> Vec<KeyViolation> {
        self.in_views.sort_by_key(|one| one.key);
        self.violations.append(&mut self.in_views);
        let (mut of_keys, mut of_nodes) = (BTreeSet::new(), BTreeSet::new());
        self.violations.retain(|one| {
            let anomaly = &one.violation.anomaly;
            let is_new_on_node = one
                .reader
                .is_some_and(|node| of_nodes.insert((anomaly.clone(), node, workload_of(one.key))));
            of_keys.insert((anomaly.clone(), one.key)) || is_new_on_node
        });
        self.violations
    }

    fn conclude(mut self, leaders: &[Leadership]) -> InvariantVerdict {
        if self.operations == self.pending {
            return inconclusive(ID, "No register operation was acknowledged".to_owned());
        }
        if !self.is_observed {
            return unexercised(ID, "No register was read");
        }
        let acknowledged = self.operations - self.pending;
        let summary = format!(
            "{} on {}, {} indeterminate, {}",
            counted(self.operations, "operation"),
            counted(self.keys, "key"),
            grouped(self.pending),
            counted(self.refused, "compare-and-set mismatch"),
        );
        self.violations.sort_by_key(|one| one.key);
        self.undecided.sort_by_key(|&(key, _)| key);
        let keys = Vec::from_iter(self.violations.iter().map(|one| one.key));
        if !keys.is_empty() {
            let violations = self.distinct_violations();
            let reason = format!(
                "Not linearizable on {} {} ({}); checked {summary}",
                if keys.len() == 1 { "key" } else { "keys" },
                first_few(&keys),
                anomalies(violations.iter().map(|one| &one.violation))
            );
            let violation = |one: KeyViolation| match one.stale_read {
                Some(read) if !leaders.is_empty() => read.add_to(one.violation.into(), leaders),
                _ => one.violation.into(),
            };
            let findings: Vec<crate::Violation> = violations.into_iter().map(violation).collect();
            return violated(ID, reason, findings).exercised_by(acknowledged);
        }
        if !self.undecided.is_empty() {
            let reasons: Vec<&str> = self.undecided.iter().map(|(_, reason)| &**reason).collect();
            let reason = format!("Undecided: {}; checked {summary}", first_few(&reasons));
            return inconclusive(ID, reason).exercised_by(acknowledged);
        }
        valid(ID, format!("Linearizable: {summary}")).exercised_by(acknowledged)
    }
}

/// Builds the certificate. Certifying a violation requires only the first violated register, whereas certifying a valid
/// verdict requires a witness for every register.
fn certify(
    mut parts: BTreeMap<Key, CertifiedPart>,
    stats: &Stats,
    entries: u64,
) -> Result<Certificate, String> {
    let violated = parts.iter().find(|(_, part)| part.proof.is_some());
    if let Some(key) = violated.map(|(&key, _)| key) {
        parts.retain(|&other, _| other == key);
    } else {
        let register = stats.workloads.get(Workload::Register.name());
        if register.is_none_or(|seen| seen.ok_reads == 0 || seen.ok_writes == 0) {
            return Err(
                "a witness proves nothing without at least one successful read and one successful write"
                    .to_owned(),
            );
        }
    }
    let parts = parts.into_values().collect();
    Ok(certificate(ModelName::CasRegister, entries, parts))
}
