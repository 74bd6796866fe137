//! From what a run left on the disk to its verdict and report.

#![allow(
    missing_docs,
    reason = "internal: a comment says more than a name, or is left out"
)]

mod audit;
mod clocks;
mod duplicate_writes;
mod evidence;
mod history;
mod leaders_apart;
mod objects;
mod report;
mod subject;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Instant;

use anyhow::Context;
use elle_rs::certificate::Certificate;
use elle_rs::history::stream;
use elle_rs::verify::verify;
use keyquake_audit::{Audit, LeaderChange};
use keyquake_judge::{
    EndingFaults, Expectations, FaultEffect, Judged, Judgement, KeyGroups, Leadership,
    MemberChange, Verdict, node_position, root_causes,
};
use keyquake_nemesis::{FAULTS, FaultKind};
use keyquake_operator::{Member, MemberChange as Change};
use keyquake_results::{PhaseTiming, RunFolder, RunInfo, Summary};

pub use self::history::History;
pub use self::objects::object_histories;
pub use self::subject::canaries;
use crate::plan::Plan;

/// A run as it lies on the disk, with what it is judged by.
pub struct StoredRun {
    pub folder: RunFolder,
    pub plan: Plan,
    /// What its clients and the nemesis did.
    pub history: History,
}

/// A run that was judged, with the verdict in its folder.
pub struct JudgedRun {
    pub folder: RunFolder,
    /// What it was made of, as in `run.json`.
    pub info: RunInfo,
    /// The verdict, and that on each invariant.
    pub judgement: Judgement,
    /// The verdict in a few lines; `None` if there is no report.
    pub summary: Option<Summary>,
    /// The report; `None` if it could not be written.
    pub page: Option<PathBuf>,
    /// Whether `verdict.json` could be written.
    pub is_stored: bool,
    /// Why something else is missing in the folder: a full disk costs files, never the verdict.
    pub unwritten: Vec<anyhow::Error>,
    /// Verdicts that have no certificate, and why.
    pub uncertified: Vec<String>,
}

impl StoredRun {
    /// Reads plan and history from a run's folder.
    pub fn read(folder: RunFolder) -> anyhow::Result<StoredRun> {
        folder.require_data()?;
        let plan = Plan::parse(&folder.read_plan()?)
            .with_context(|| format!("the plan {} can't be used", folder.plan().display()))?;
        StoredRun::new(folder, plan)
    }

    pub(crate) fn new(folder: RunFolder, plan: Plan) -> anyhow::Result<StoredRun> {
        let history = History::read(&folder.history())?;
        Ok(StoredRun {
            folder,
            plan,
            history,
        })
    }

    /// Judges history and disks. Writes nothing.
    pub fn judge(&self) -> anyhow::Result<(Judged, Option<Audit>)> {
        let evidence = self
            .folder
            .read_evidence()
            .ok()
            .flatten()
            .unwrap_or_default();
        let machine = evidence.machine.unwrap_or_default();
        let expectations = Expectations {
            leaders: leaders(evidence.leaders),
            starved: machine.starved,
            busy: machine.busy,
            wrong_clocks: clocks::wrong_clocks(&self.plan, &self.history.events),
            ..expectations(&self.plan)
        };
        let mut judged = self.history.judge(&expectations)?;
        objects::judge_into(&mut judged.judgement, self, &expectations);
        let (apart, bound_ns) = (&evidence.leaders_apart, expectations.recovery_bound_ns);
        leaders_apart::unite_outages(&mut judged.judgement, self, apart, bound_ns);
        let audit = audit::audit_into(&mut judged.judgement, self);
        judged.judgement.causes = root_causes(&judged.judgement.invariants);
        Ok((judged, audit))
    }

    /// Judges the run, and writes verdict, report and certificates into its folder; the verdict comes first,
    /// as the rest may take long. `ended` is when the cluster of a new run was gone.
    pub fn judge_and_store(
        self,
        mut info: RunInfo,
        ended: Option<Instant>,
    ) -> anyhow::Result<JudgedRun> {
        let (judged, audit) = self.judge()?;
        let StoredRun {
            folder,
            plan,
            history,
        } = self;
        let objects = object_histories(&folder, &plan);
        let mut unwritten = Vec::new();
        let is_stored = written(folder.write_verdict(&judged.judgement), &mut unwritten).is_some();
        if let Some(ended) = ended {
            info.phases.push(PhaseTiming {
                name: "judge".to_owned(),
                ms: ended.elapsed().as_millis() as u64,
            });
            written(folder.write_run(&info), &mut unwritten);
        }
        if let Some(audit) = audit {
            written(folder.write_audit(&audit), &mut unwritten);
        }
        let report = report::build(&folder, &info, history, &objects, &judged.judgement);
        let report = written(report, &mut unwritten);
        let page = report.as_ref().and_then(|report| {
            written(folder.write_junit(report), &mut unwritten);
            written(folder.write_page(report), &mut unwritten)
        });
        let uncertified = written(write_certificates(&folder, &judged), &mut unwritten);
        let summary = report.map(|report| match &page {
            Some(page) => report.summary.with_report(page),
            None => report.summary,
        });
        Ok(JudgedRun {
            folder,
            info,
            judgement: judged.judgement,
            summary,
            page,
            is_stored,
            unwritten,
            uncertified: uncertified.unwrap_or_default(),
        })
    }
}

/// Which node led, as far as it was recorded.
fn leaders(changes: Vec<LeaderChange>) -> Vec<Leadership> {
    let leadership = |change: LeaderChange| {
        let node = node_position(&change.node)?;
        let since_ns = change.time_ns;
        Some(Leadership { since_ns, node })
    };
    changes.into_iter().filter_map(leadership).collect()
}

/// The value, or `None` after its error was added to the others.
fn written<T>(
    result: Result<T, impl Into<anyhow::Error>>,
    unwritten: &mut Vec<anyhow::Error>,
) -> Option<T> {
    result.map_err(|error| unwritten.push(error.into())).ok()
}

/// What any history has to amount to.
pub fn general_expectations() -> Expectations {
    let mut ending = EndingFaults::default();
    for kind in FAULTS.iter().filter(|kind| kind.may_end_nodes()) {
        let names = if kind.ends_nodes {
            &mut ending.always
        } else {
            &mut ending.sometimes
        };
        names.push(kind.name);
    }
    let effects = FAULTS.iter().map(|kind| (kind.name, effect(kind)));
    Expectations {
        fault_effects: effects.collect(),
        ..Expectations::new(ending)
    }
}

fn effect(kind: &FaultKind) -> FaultEffect {
    match kind.isolates {
        _ if kind.needs_links => FaultEffect::CutsLinks,
        Some(_) => FaultEffect::TakesAway,
        None => FaultEffect::Hampers,
    }
}

/// What the plan's steps do to the membership, by their position.
fn member_changes(plan: &Plan) -> BTreeMap<u32, MemberChange> {
    let steps = (0..).zip(&plan.faults);
    let changes = steps.filter_map(|(step, planned)| {
        let change = Member::of(planned)?.change;
        let node = *planned.target.named().first()?;
        let votes = !matches!(change, Change::AddLearner | Change::Remove);
        Some((step, MemberChange { node, votes }))
    });
    changes.collect()
}

/// What the plan's runs have to amount to.
fn expectations(plan: &Plan) -> Expectations {
    let system = keyquake_systems::system(plan.cluster.system);
    Expectations {
        recovery_bound_ns: system.recovery_bound().as_nanos() as u64,
        max_backoff_ns: system.max_backoff().as_nanos() as u64,
        members: Some(plan.cluster.nodes),
        member_changes: member_changes(plan),
        planned_faults: Some(plan.faults.len() as u32),
        untried: plan.untried_message(),
        changes_at_leader_only: system.changes_at_leader_only(),
        former_leaders_answer: system.reads_late_at_former_leaders(),
        key_groups: KeyGroups(plan.cluster.sharding().slots.to_vec()),
        has_objects: plan.workloads.iter().any(|one| one.name.model.is_some()),
        ..general_expectations()
    }
}

/// Writes what shows the verdicts of the checkers into the run's folder. Gives those that were decided
/// and have nothing to show, with the reason.
fn write_certificates(folder: &RunFolder, judged: &Judged) -> anyhow::Result<Vec<String>> {
    let mut uncertified = Vec::new();
    for certified in &judged.certified {
        let id = &certified.invariant;
        let certificate = certified.certificate.as_ref().map_err(String::clone);
        let text = certificate.and_then(|certificate| {
            check_counterexample(folder, certificate)?;
            Ok(certificate.text())
        });
        let decided = judged.judgement.invariant(id);
        let decided = decided.filter(|one| one.verdict != Verdict::Inconclusive);
        if let (Err(reason), Some(one)) = (&text, decided) {
            uncertified.push(format!(
                "{id} is {}, without a certificate: {reason}",
                one.verdict
            ));
        }
        folder.write_certificate(id, text.as_deref().map_err(String::as_str))?;
    }
    Ok(uncertified)
}

/// A counterexample that took a long search may be beyond what the verifier searches.
fn check_counterexample(folder: &RunFolder, certificate: &Certificate) -> Result<(), String> {
    if certificate.verdict == Verdict::Violated.as_str() {
        let reader = stream::Reader::open(&folder.history(), None);
        let reader = reader.map_err(|error| error.to_string())?;
        verify(certificate, reader).map_err(|error| error.to_string())?;
    }
    Ok(())
}
