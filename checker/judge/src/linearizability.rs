//! LIN: every register's history is linearizable.

use std::collections::BTreeMap;

use elle_rs::Finding;
use elle_rs::certificate::{Certificate, CertifiedPart};
use elle_rs::history::{Action, Key};
use elle_rs::linear::{ModelName, Options, Outcome, certificate, check_run};
use keyquake_invariants::Invariant;
use keyquake_record::{Leadership, counted, grouped};

use crate::certified::{Certified, OPERATIONS_MAX};
use crate::expectations::Expectations;
use crate::invalid_values;
use crate::judgement::{InvariantVerdict, Stats};
use crate::run::{
    Checker, Run, Workload, anomalies, first_few, inconclusive, unexercised, valid, violated,
};
use crate::stale_read::{self, StaleRead};

const ID: Invariant = Invariant::Lin;

/// The results of all registers that have been checked so far.
#[derive(Default)]
pub(crate) struct Registers {
    keys: usize,
    operations: u64,
    pending: u64,
    refused: u64,
    /// Whether any response revealed the value of a register. Writes alone are linearizable in any order.
    is_observed: bool,
    violations: Vec<(Key, Finding)>,
    /// The stale reads among the violations, by key.
    stale_reads: BTreeMap<Key, StaleRead>,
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
        let known = self.violations.len();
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
                Outcome::Violated { finding, .. } => {
                    self.violations
                        .push((key, invalid_values::name(run, finding)));
                }
                Outcome::Undecided { reason } => self.undecided.push((key, reason)),
            }
        }
        self.stale_reads
            .extend(stale_read::find(run, &mut self.violations[known..]));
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
        self.violations.sort_by_key(|&(key, _)| key);
        self.undecided.sort_by_key(|&(key, _)| key);
        let (violations, findings): (Vec<Key>, Vec<Finding>) = self.violations.into_iter().unzip();
        if !findings.is_empty() {
            let reason = format!(
                "Not linearizable on {} {} ({}); checked {summary}",
                if violations.len() == 1 { "key" } else { "keys" },
                first_few(&violations),
                anomalies(&findings)
            );
            let with_details = |(key, finding): (&Key, Finding)| match self.stale_reads.get(key) {
                Some(read) if !leaders.is_empty() => read.add_to(finding.into(), leaders),
                _ => finding.into(),
            };
            let findings: Vec<crate::Finding> =
                violations.iter().zip(findings).map(with_details).collect();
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
