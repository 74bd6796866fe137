//! From what a run left on the disk to its verdict and report.

#![allow(
    missing_docs,
    reason = "internal: a comment says more than a name, or is left out"
)]

mod audit;
mod evidence;
mod expectations;
mod history;
mod report;
mod subject;

use std::path::PathBuf;
use std::time::Instant;

use anyhow::Context;
use elle_rs::certificate::Certificate;
use elle_rs::history::stream;
use elle_rs::verify::verify;
use keyquake_audit::Audit;
use keyquake_findings::{FindingContext, add_crash_frames, root_causes};
use keyquake_judge::{Judged, Judgement, Verdict};
use keyquake_results::{PhaseTiming, RunDir, RunInfo, Summary};

pub use self::expectations::{general_expectations, object_histories};
pub use self::history::History;
pub use self::subject::canaries;
use keyquake_plan::Plan;

/// A run as it lies on the disk, with what it is judged by.
pub struct StoredRun {
    pub folder: RunDir,
    pub plan: Plan,
    /// What its clients and the nemesis did.
    pub history: History,
}

/// A run that was judged, with the verdict in its folder.
pub struct JudgedRun {
    pub folder: RunDir,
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
    pub fn read(folder: RunDir) -> anyhow::Result<StoredRun> {
        folder.require_data()?;
        let plan = Plan::parse(&folder.read_plan()?)
            .with_context(|| format!("the plan {} can't be used", folder.plan().display()))?;
        StoredRun::new(folder, plan)
    }

    pub fn new(folder: RunDir, plan: Plan) -> anyhow::Result<StoredRun> {
        let history = History::read(&folder.history())?;
        Ok(StoredRun {
            folder,
            plan,
            history,
        })
    }

    /// Judges history and disks. Writes nothing.
    pub fn judge(&self) -> anyhow::Result<(Judged, Option<Audit>)> {
        let (disks, audit) = audit::audit(self);
        let objects = object_histories(&self.folder, &self.plan);
        let expectations = expectations::of_run(&self.plan, &self.history);
        let mut judged = keyquake_judge::check(&self.history, &objects, disks, &expectations)?;
        add_crash_frames(&mut judged.judgement, &self.folder.logs());
        let findings = judged
            .judgement
            .invariants
            .iter()
            .flat_map(|one| &one.findings);
        let context = FindingContext::of(&self.history, findings);
        judged.judgement.causes = root_causes(&judged.judgement, context.as_ref());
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

/// The value, or `None` after its error was added to the others.
fn written<T>(
    result: Result<T, impl Into<anyhow::Error>>,
    unwritten: &mut Vec<anyhow::Error>,
) -> Option<T> {
    result.map_err(|error| unwritten.push(error.into())).ok()
}

/// Writes what shows the verdicts of the checkers into the run's folder. Gives those that were decided
/// and have nothing to show, with the reason.
fn write_certificates(folder: &RunDir, judged: &Judged) -> anyhow::Result<Vec<String>> {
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
fn check_counterexample(folder: &RunDir, certificate: &Certificate) -> Result<(), String> {
    if certificate.verdict == Verdict::Violated.as_str() {
        let reader = stream::Reader::open(&folder.history(), None);
        let reader = reader.map_err(|error| error.to_string())?;
        verify(certificate, reader).map_err(|error| error.to_string())?;
    }
    Ok(())
}
