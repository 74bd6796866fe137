//! LIN: every register's history is linearizable.

use std::collections::BTreeMap;

use elle_rs::Finding;
use elle_rs::certificate::{Certificate, CertifiedPart};
use elle_rs::history::Key;
use elle_rs::linear::{ModelName, Options, Outcome, certificate, check_run};
use keyquake_invariants::Invariant;
use keyquake_record::Leadership;

use crate::certified::{Certified, OPERATIONS_MAX};
use crate::expectations::Expectations;
use crate::judgement::{InvariantVerdict, Stats};
use crate::no_value;
use crate::run::{
    Judge, Run, Workload, anomalies, count, first_few, inconclusive, valid, violated,
};
use crate::stale_read::{self, StaleRead};

const ID: Invariant = Invariant::Lin;

/// The results of all registers so far.
#[derive(Default)]
pub(crate) struct Registers {
    keys: usize,
    operations: u64,
    pending: u64,
    refused: u64,
    broken: Vec<(Key, Finding)>,
    /// The stale reads among the violations, by key.
    stale_reads: BTreeMap<Key, StaleRead>,
    undecided: Vec<(Key, String)>,
    /// The certified part of each register.
    certified: BTreeMap<Key, CertifiedPart>,
}

impl Judge for Registers {
    fn look(&mut self, run: &Run<'_>) {
        let known = self.broken.len();
        // A history that can't be paired is reported by SELF-HISTORY.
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
                    self.broken.push((key, no_value::name(run, finding)));
                }
                Outcome::Undecided { reason } => self.undecided.push((key, reason)),
            }
        }
        self.stale_reads
            .extend(stale_read::find(run, &mut self.broken[known..]));
        if self.operations > OPERATIONS_MAX {
            self.certified.retain(|_, part| part.proof.is_some());
        }
    }

    fn verdict(
        mut self: Box<Self>,
        run: &Run<'_>,
        expectations: &Expectations,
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
        let verdict = self.conclude(&expectations.leaders);
        certified.push(Certified::new(&verdict, run.stats, operations, |entries| {
            certify(parts, run.stats, entries)
        }));
        Some(verdict)
    }
}

impl Registers {
    fn conclude(mut self, leaders: &[Leadership]) -> InvariantVerdict {
        if self.operations == self.pending {
            return inconclusive(ID, "no register operation was acknowledged".to_owned());
        }
        let rests_on = format!(
            "{} operations on {}, {} of them pending and {} refused compare-and-sets",
            self.operations,
            count(self.keys, "key"),
            self.pending,
            self.refused,
        );
        self.broken.sort_by_key(|&(key, _)| key);
        self.undecided.sort_by_key(|&(key, _)| key);
        let (broken, findings): (Vec<Key>, Vec<Finding>) = self.broken.into_iter().unzip();
        if !findings.is_empty() {
            let reason = format!(
                "key {} not linearizable ({}); looked at {rests_on}",
                first_few(&broken),
                anomalies(&findings)
            );
            let tell = |(key, finding): (&Key, Finding)| match self.stale_reads.get(key) {
                Some(read) if !leaders.is_empty() => read.add_to(finding.into(), leaders),
                _ => finding.into(),
            };
            let findings: Vec<crate::Finding> = broken.iter().zip(findings).map(tell).collect();
            return violated(ID, reason, findings);
        }
        if !self.undecided.is_empty() {
            let reasons: Vec<&str> = self.undecided.iter().map(|(_, reason)| &**reason).collect();
            let reason = format!("undecided: {}; looked at {rests_on}", first_few(&reasons));
            return inconclusive(ID, reason);
        }
        valid(
            ID,
            format!("an order explains each key; it rests on {rests_on}, all of them placed"),
        )
    }
}

/// The first violated register shows that the run is; an order of each that it is valid.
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
                "nothing was read, or nothing was written for certain, so any order would \
                        explain as much"
                    .to_owned(),
            );
        }
    }
    let parts = parts.into_values().collect();
    Ok(certificate(ModelName::CasRegister, entries, parts))
}
