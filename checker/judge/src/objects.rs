//! OBJ: counters, collections, accounts and other objects behave as their models specify.
//!
//! Each of these workloads records its own history, in JSON Lines format.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::Cursor;
use std::path::PathBuf;

use elle_rs::history::stream::{ReadError, Reader};
use elle_rs::history::{Key, Kind};
use elle_rs::levels::Level;
use elle_rs::linear::{self, CheckError, ModelName};
use elle_rs::transactions;
use elle_rs::txn::TransactionsError;
use keyquake_invariants::{Anomaly, Invariant, ObjectModel};
use keyquake_record::{
    InvariantVerdict, Location, ObjectEntry, Verdict, Violation, counted, node_position,
    object_entries, upgrade,
};
use serde_json::Value;

use crate::availability::{GapFinder, Rejections, RequestEvent, Service};
use crate::context::CheckContext;
use crate::duplicates::{Duplicates, discard_responses};
use crate::expectations::Expectations;
use crate::expiry::without_skewed_expiry;
use crate::former_leader::{ExemptReads, may_explain, without_late_reads};
use crate::groups::{self, KeyFilter, Recheck};
use crate::judgement::WorkloadStats;
use crate::lost_elements::lost_elements;
use crate::lost_transfers::lost_transfers;
use crate::lost_values::lost_values;
use crate::malformed_responses::MalformedResponses;
use crate::run::inconclusive;
use crate::stats::Counting;
use crate::transcript::add_requests;
use crate::{
    by_model, commands, deletions, late_reads, nonempty, phantoms, queues, register_steps,
    unreadable,
};

const ID: Invariant = Invariant::Obj;

/// The separate history of a workload on objects other than registers and lists.
#[derive(Clone, Debug)]
pub struct ObjectHistory {
    pub workload: &'static str,
    pub path: PathBuf,
    /// The path of the file, relative to the run directory.
    pub name: String,
    pub model: ObjectModel,
    /// The expected sum of all accounts, for the bank model.
    pub total: Option<i64>,
}

/// The verdicts and statistics of the object histories.
#[derive(Clone, Debug, Default)]
pub struct ObjectVerdicts {
    /// The verdicts. Some are for invariants that are also checked on the main history.
    pub invariants: Vec<InvariantVerdict>,
    /// The sums over the workloads of each name.
    pub stats: BTreeMap<String, WorkloadStats>,
    pub(crate) service: Service,
}

/// A model that `elle-rs` implements.
#[derive(Clone, Copy)]
enum ElleModel {
    Operations(ModelName),
    Transactions(transactions::Model),
}

/// The reason why a history could not be checked.
#[derive(Debug, thiserror::Error)]
enum ObjectError {
    #[error(transparent)]
    Read(#[from] ReadError),
    #[error(transparent)]
    Operations(#[from] CheckError),
    #[error(transparent)]
    Transactions(#[from] TransactionsError),
    #[error(transparent)]
    Io(#[from] std::io::Error),
}

fn not_checked(error: ObjectError) -> InvariantVerdict {
    inconclusive(ID, format!("Not checked: {error}"))
}

/// Checks the object histories of a run.
pub(crate) fn check(
    histories: &[ObjectHistory],
    context: &CheckContext<'_>,
    expectations: &Expectations,
) -> ObjectVerdicts {
    let mut verdicts = ObjectVerdicts::default();
    let mut all = Vec::new();
    for history in histories {
        let verdict = history
            .check(context, expectations, &mut verdicts)
            .unwrap_or_else(not_checked);
        all.push((history, verdict));
    }
    let Some(verdict) = all.iter().map(|(_, one)| one.verdict).max() else {
        return verdicts;
    };
    let reasons = all
        .iter()
        .filter(|(_, one)| one.verdict == verdict)
        .map(|(history, one)| format!("{}: {}", history.workload, one.reason));
    let reason = reasons.collect::<Vec<_>>().join("; ");
    let exercised = all.iter().filter_map(|(_, one)| one.exercised).sum();
    let unchecked = Vec::from_iter(all.iter().flat_map(|(_, one)| one.unchecked.clone()));
    let findings = all
        .into_iter()
        .flat_map(|(history, one)| history.locate(one).findings);
    verdicts.invariants.push(InvariantVerdict {
        id: ID.into(),
        verdict,
        reason,
        findings: findings.collect(),
        exercised: Some(exercised),
        unchecked,
    });
    verdicts
}

impl ObjectHistory {
    /// Returns the index of the history that contains the violation's operations, or `None` for `history.kqh`.
    pub fn position(histories: &[ObjectHistory], violation: &Violation) -> Option<usize> {
        let is_named = |one: &ObjectHistory| match &violation.history {
            Some(name) => *name == one.name,
            // Findings from older versions of keyquake have no `history` field. They identify the history by file name,
            // or name its workload in the explanation.
            None => {
                violation.location.file.as_ref() == Some(&one.name)
                    || upgrade::names_workload(&violation.explanation, one.workload)
            }
        };
        histories.iter().position(is_named)
    }

    /// Adds this history's file and workload to the violations of a verdict.
    fn locate(&self, verdict: InvariantVerdict) -> InvariantVerdict {
        let findings = verdict.findings.into_iter().map(|violation| Violation {
            explanation: format!(
                "{}: {}; see {}",
                self.workload, violation.explanation, self.name
            ),
            history: Some(self.name.clone()),
            about: Some(self.workload.to_owned()),
            location: Location {
                file: Some(self.name.clone()),
                ..violation.location
            },
            ..violation
        });
        InvariantVerdict {
            findings: findings.collect(),
            ..verdict
        }
    }

    fn check(
        &self,
        context: &CheckContext<'_>,
        expectations: &Expectations,
        verdicts: &mut ObjectVerdicts,
    ) -> Result<InvariantVerdict, ObjectError> {
        // Open a reader first, because its error for a missing file includes the file name.
        Reader::open(&self.path, None)?;
        if self.model == ObjectModel::Commands {
            return Ok(self.check_model(context, expectations, verdicts)?.0);
        }
        let survey = Survey::of(self, context, &mut verdicts.service, expectations)?;
        verdicts
            .invariants
            .extend(survey.malformed.verdict(Some(&self.name)));
        let total = verdicts.stats.entry(self.workload.to_owned()).or_default();
        total.add(&survey.stats);
        let stats = BTreeMap::from([(self.workload.to_owned(), survey.stats)]);
        verdicts
            .invariants
            .extend(nonempty::too_few(&stats, expectations));
        let unreadable = unreadable::of_objects(&self.path, &context.timeline, expectations)?;
        verdicts
            .invariants
            .extend(unreadable.map(|one| self.locate(one)));
        let (mut verdict, elle_model) = self.check_model(context, expectations, verdicts)?;
        if verdict.verdict == Verdict::Violated
            && !survey.duplicates.is_empty()
            && let Some(model) = elle_model
        {
            let lines = survey.duplicates.without_lengths(&self.path)?;
            let again = self.by_model(model, Some(lines))?;
            (verdict.findings, verdict.reason) = (again.findings, again.reason);
        }
        if expectations.promises.former_leaders_answer
            && let Some(model) = elle_model
            && may_explain(&verdict)
        {
            let is_late = |value: &Value| {
                let node = value["node"].as_str().and_then(node_position);
                is_read(value["f"].as_str().unwrap_or_default(), || {
                    value["value"].clone()
                }) && value["time"]
                    .as_u64()
                    .is_some_and(|at| context.former_leaders.may_serve(false, node, at))
            };
            let lines = discard_responses(&self.path, is_late)?;
            let again = self.by_model(model, Some(lines))?;
            verdict = without_late_reads(&verdict, again);
        }
        if elle_model.is_some() {
            verdict
                .unchecked
                .extend(survey.exempt.describe(self.workload));
        }
        if expectations.key_groups.several().is_some()
            && let Some(ElleModel::Transactions(model)) = elle_model
        {
            let key_groups = &expectations.key_groups;
            let cross_group = register_steps::cross_group(&self.path, key_groups)?;
            let history = Transactions {
                history: self,
                model,
            };
            let across = groups::split_verdict(
                &mut verdict,
                self.workload,
                key_groups,
                &history,
                &cross_group,
            )?;
            let across = across.into_iter().map(|one| self.locate(one));
            verdicts.invariants.extend(across);
        }
        if verdict.verdict == Verdict::Violated && elle_model.is_some() {
            let lost = lost_values(&self.path, self.model, context.timeline.final_ns)?;
            verdict
                .findings
                .splice(..0, lost_elements(&self.path)?.into_iter().chain(lost));
        }
        if let (Some(total), Some(final_ns)) = (self.total, context.timeline.final_ns)
            && let Some(lost) = lost_transfers(&self.path, total, final_ns)?
        {
            if verdict.verdict != Verdict::Violated {
                "The final balances do not match the transfers".clone_into(&mut verdict.reason);
            }
            verdict.verdict = Verdict::Violated;
            verdict.findings.insert(0, lost);
        }
        let wrong: Vec<_> = survey
            .duplicates
            .into_findings()
            .chain(survey.corrupt)
            .collect();
        if !wrong.is_empty() {
            verdict.verdict = Verdict::Violated;
            verdict.reason = if verdict.findings.is_empty() {
                format!(
                    "{} with corrupt or duplicate values",
                    counted(wrong.len(), "response")
                )
            } else {
                verdict.reason
            };
            verdict.findings.splice(..0, wrong);
        }
        add_requests(&self.path, &mut verdict.findings);
        Ok(verdict)
    }

    /// Runs the checker of the workload's model. If that is `elle-rs`, also returns the model with which it can check
    /// edited copies of the history.
    fn check_model(
        &self,
        context: &CheckContext<'_>,
        expectations: &Expectations,
        verdicts: &mut ObjectVerdicts,
    ) -> Result<(InvariantVerdict, Option<ElleModel>), ObjectError> {
        let (path, wrong_clocks) = (&self.path, &expectations.wrong_clocks);
        let model = match self.model {
            ObjectModel::Commands => {
                let (verdict, unfinished) = commands::check(path, context.timeline.final_ns)?;
                verdicts.invariants.extend(unfinished);
                return Ok((verdict, None));
            }
            ObjectModel::Deletion => return Ok((deletions::check(ID, path)?, None)),
            ObjectModel::LateReads => {
                return Ok((late_reads::check(ID, path, &context.requirements)?, None));
            }
            ObjectModel::VisibilityQueue => {
                return Ok((queues::check(ID, path, wrong_clocks)?, None));
            }
            ObjectModel::Counter => ElleModel::Operations(ModelName::Counter),
            ObjectModel::Set => ElleModel::Operations(ModelName::Set),
            ObjectModel::Bank => ElleModel::Transactions(transactions::Model::Bank),
            ObjectModel::ListAppend => ElleModel::Transactions(transactions::Model::ListAppend),
            ObjectModel::LongFork => ElleModel::Transactions(transactions::Model::LongFork),
            ObjectModel::Rmw => ElleModel::Transactions(transactions::Model::Rmw),
        };
        let (edited, excluded) = without_skewed_expiry(path, wrong_clocks)?.unzip();
        // The caller reports corrupt values even if the model rejects the history.
        let mut verdict = self.by_model(model, edited).unwrap_or_else(not_checked);
        if let Some(excluded) = excluded {
            verdict.unchecked.push(format!(
                "{} of {} (clock skew makes the time of expiry uncertain)",
                counted(excluded, "operation"),
                self.workload
            ));
        }
        Ok((verdict, Some(model)))
    }

    fn at_level(
        &self,
        reader: Reader,
        model: transactions::Model,
        level: Level,
    ) -> Result<InvariantVerdict, ObjectError> {
        let options = transactions::Options {
            total: self.total,
            ..transactions::Options::new(model, level)
        };
        let report = transactions::check_with(reader, &options)?;
        Ok(by_model::of_transactions(&report))
    }

    /// Checks an edited copy of the history, or else its file.
    fn by_model(
        &self,
        model: ElleModel,
        edited: Option<Vec<u8>>,
    ) -> Result<InvariantVerdict, ObjectError> {
        let read = |lines: Vec<u8>| Reader::from_read(Cursor::new(lines), &self.path, None);
        let reader = edited
            .clone()
            .map_or_else(|| Reader::open(&self.path, None), read)?;
        let model = match model {
            ElleModel::Transactions(model) => {
                return self.at_level(reader, model, Level::StrictSerializable);
            }
            ElleModel::Operations(model) => model,
        };
        let options = linear::Options::new(model);
        let mut verdict = by_model::of_operations(&linear::check(reader, &options)?);
        if model == ModelName::Set && verdict.verdict == Verdict::Violated {
            let history = edited.map_or_else(|| fs::read(&self.path), Ok)?;
            for part in phantoms::split(&history) {
                let mut more =
                    by_model::of_operations(&linear::check(read(part)?, &options)?).findings;
                more.retain(|one| verdict.findings.iter().all(|known| known.ops != one.ops));
                for mut violation in more {
                    violation.explanation += " (reads are shown without unrelated elements)";
                    verdict.findings.push(violation);
                }
            }
            phantoms::name_duplicate_writes(&history, &mut verdict.findings);
        }
        Ok(verdict)
    }
}

/// An object history of transactions.
struct Transactions<'a> {
    history: &'a ObjectHistory,
    model: transactions::Model,
}

impl Recheck for Transactions<'_> {
    type Error = ObjectError;

    fn check(
        &self,
        level: Level,
        keys: KeyFilter<'_>,
    ) -> Result<Option<InvariantVerdict>, ObjectError> {
        let path = &self.history.path;
        let reader = match keys {
            None => Reader::open(path, None)?,
            Some(_) if self.history.total.is_some() => return Ok(None),
            Some(is_kept) => Reader::from_read(
                Cursor::new(register_steps::of_keys(path, is_kept)?),
                path,
                None,
            )?,
        };
        // A part that the model rejects must not discard the violations of the other parts.
        let verdict = self.history.at_level(reader, self.model, level);
        Ok(Some(verdict.unwrap_or_else(not_checked)))
    }

    fn keys(&self, ops: &BTreeSet<u64>) -> Result<Vec<Key>, ObjectError> {
        Ok(register_steps::keys(&self.history.path, ops)?)
    }
}

/// Returns whether an operation only observes values. `value` is needed only for a transaction.
fn is_read(function: &str, value: impl FnOnce() -> Value) -> bool {
    match function {
        "txn" => value()
            .as_array()
            .is_some_and(|steps| steps.iter().all(|step| step[0] == "r")),
        _ => matches!(function, "read" | "contains" | "size"),
    }
}

/// The data collected in one pass over an object history.
#[derive(Default)]
struct Survey {
    stats: WorkloadStats,
    /// The responses with a value that was never written.
    corrupt: Vec<Violation>,
    duplicates: Duplicates,
    exempt: ExemptReads,
    malformed: MalformedResponses,
}

impl Survey {
    fn of(
        history: &ObjectHistory,
        context: &CheckContext<'_>,
        service: &mut Service,
        expectations: &Expectations,
    ) -> Result<Survey, ObjectError> {
        let (mut survey, required) = (Survey::default(), &context.requirements);
        let mut gaps = GapFinder::new(required, history.workload, Some(history.name.clone()), None);
        let mut rejections = Rejections::new(
            required,
            history.workload,
            Some(history.name.clone()),
            expectations,
        );
        let mut counting = Counting::default();
        // The invocation index of each process's current operation, and whether it is a read.
        let mut open: BTreeMap<u32, (u64, bool)> = BTreeMap::new();
        for line in object_entries(&history.path)? {
            let line: ObjectEntry = line?;
            // An entry without a node marks an expiry, and is not a client request.
            let Some(node) = &line.node else { continue };
            let reads = matches!(
                &*line.function,
                "read" | "contains" | "size" | "txn" | "add-and-get" | "receive"
            );
            let writes = line.lifetime_ms.is_some()
                || !matches!(&*line.function, "read" | "contains" | "size" | "receive");
            let node = node_position(node);
            // Only the invocation is parsed, because the results of a transaction can be large.
            let is_read = match line.kind {
                Kind::Invoke => is_read(&line.function, || line.value()),
                _ => open.get(&line.process).is_some_and(|(_, is_read)| *is_read),
            };
            if is_read && line.kind == Kind::Ok {
                survey
                    .exempt
                    .add(context.former_leaders.may_serve(false, node, line.time_ns));
            }
            let request = RequestEvent {
                index: line.index,
                time_ns: line.time_ns,
                process: line.process,
                kind: line.kind,
                node,
                writes: writes && !(is_read && line.function == "txn"),
                command: line.command.as_deref(),
                error: line.error.as_deref(),
            };
            gaps.event(&request);
            if let Some(rejections) = &mut rejections {
                rejections.event(&request);
            }
            let keys = || vec![line.key];
            counting.entry((line.process, line.kind), keys, (reads, writes));
            if line.kind == Kind::Invoke {
                open.insert(line.process, (line.index, is_read));
                continue;
            }
            let operation = open
                .remove(&line.process)
                .map_or(line.index, |(index, _)| index);
            if let Some(error) = &line.error {
                survey
                    .malformed
                    .add(error, operation, node, line.key, line.time_ns);
            }
            if let Some(error) = line.error.filter(|_| line.kind == Kind::Ok)
                && !survey.duplicates.take(line.key, &error, operation)
            {
                survey.corrupt.push(Violation {
                    anomaly: Anomaly::CorruptValue.into(),
                    key: line.key,
                    ops: vec![operation],
                    explanation: error,
                    ..Violation::default()
                });
            }
        }
        survey.stats = counting.finish();
        gaps.finish(service);
        if let Some(rejections) = rejections {
            rejections.finish(service);
        }
        Ok(survey)
    }
}
