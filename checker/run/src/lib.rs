//! Checks a stored run and writes its verdict and report.

#![allow(
    missing_docs,
    reason = "internal crate: items are only documented where the name is not enough"
)]

mod audit;
mod evidence;
mod expectations;
mod history;
mod integrity;
mod manifest;
mod names;
mod object_canaries;
mod other_files;
mod report;
mod subject;
mod unfinished;
mod unknown_load;
mod upgrade;

use std::panic::resume_unwind;
use std::path::PathBuf;
use std::thread;
use std::time::Instant;

use anyhow::{Context, bail, ensure};
use elle_rs::certificate::Certificate;
use elle_rs::history::stream;
use elle_rs::verify::verify;
use keyquake_audit::Audit;
use keyquake_findings::{FindingOccurrence, add_crash_frames};
use keyquake_judge::{Judged, Judgement, Verdict};
use keyquake_results::{PhaseTiming, RunDir, RunInfo, Summary};

pub use self::expectations::{general_expectations, object_histories, run_expectations};
pub use self::history::History;
use self::integrity::Integrity;
use self::manifest::Manifest;
pub use self::names::{name_findings, plan_context, read_verdict, with_store};
pub use self::subject::canaries;
pub use self::unfinished::shows_finding;
use keyquake_plan::Plan;

/// A run on disk, with the inputs that are needed to check it.
pub struct StoredRun {
    pub dir: RunDir,
    pub plan: Plan,
    /// The operations of the clients and the events of the nemesis.
    pub history: History,
    /// The contents of `run.json`, or why it is unreadable. The histories can be checked without it.
    info: Result<RunInfo, String>,
    integrity: Integrity,
}

/// A run that has been checked, with the verdict stored in its directory.
pub struct JudgedRun {
    pub folder: RunDir,
    /// The run's metadata from `run.json`.
    pub info: RunInfo,
    /// The overall verdict and the verdict for each invariant.
    pub judgement: Judgement,
    /// The findings in full, unless the verdict was only read from its file.
    pub occurrences: Option<Vec<FindingOccurrence>>,
    /// A short summary of the verdict, or `None` if there is no report.
    pub summary: Option<Summary>,
    /// The path of the HTML report, or `None` if it could not be written.
    pub page: Option<PathBuf>,
    /// Whether `verdict.json` could be written.
    pub is_stored: bool,
    /// The errors for files that could not be written. A full disk can prevent files from being written, but the
    /// verdict is still returned.
    pub unwritten: Vec<anyhow::Error>,
    /// A message for each verdict that has no certificate, with the reason.
    pub uncertified: Vec<String>,
}

struct Checked {
    checked: Judged,
    occurrences: Vec<FindingOccurrence>,
    audit: Option<Audit>,
    /// Why the run's files may no longer show all of its violations.
    damage: Option<String>,
}

impl StoredRun {
    /// Reads the plan and the history from a run directory.
    pub fn read(dir: RunDir) -> anyhow::Result<StoredRun> {
        dir.require_data()?;
        let plan = Plan::parse(&dir.read_plan()?)
            .with_context(|| format!("the plan {} is invalid", dir.plan().display()))?;
        StoredRun::new(dir, plan)
    }

    pub fn new(dir: RunDir, plan: Plan) -> anyhow::Result<StoredRun> {
        let history = History::read(&dir.history())?;
        let info = dir
            .read_run()
            .map_err(|error| format!("{:#}", anyhow::Error::from(error)));
        Ok(StoredRun {
            integrity: Integrity::of(
                &dir,
                &plan,
                &history,
                info.as_ref().err().map(String::as_str),
            ),
            info,
            dir,
            plan,
            history,
        })
    }

    /// Checks the history and audits the disks, without writing any files.
    pub fn judge(&self) -> anyhow::Result<(Judged, Option<Audit>)> {
        let Checked { checked, audit, .. } = self.check()?;
        Ok((checked, audit))
    }

    fn check(&self) -> anyhow::Result<Checked> {
        let objects = object_histories(&self.dir, &self.plan);
        let mut expectations = run_expectations(&self.plan, &self.history);
        if let Ok(info) = &self.info {
            expectations.reduced_load_ns = expectations::reduced_load_ns(info);
            expectations.skipped_operations = info.backoff.iter().map(|one| one.skipped).sum();
        }
        let mut audit = None;
        let mut checked = thread::scope(|scope| {
            let auditor = scope.spawn(|| audit::audit(self));
            let disks = || {
                let disks;
                (disks, audit) = auditor.join().unwrap_or_else(|panic| resume_unwind(panic));
                disks
            };
            keyquake_judge::check(&self.history, &objects, disks, &expectations)
        })?;
        if self.plan.needs_keys() {
            checked.judgement.stats.encryption = audit.as_ref().map(audit::encryption_stats);
        }
        let evidence = self.history.evidence.as_ref();
        if self.history.timeline.read_back_ns.is_none()
            && evidence.is_none_or(|evidence| evidence.machine.is_none())
        {
            unknown_load::discount(&mut checked.judgement);
        }
        checked.judgement.require(&self.plan.require);
        let damage = self.integrity.apply(&mut checked.judgement);
        add_crash_frames(&mut checked.judgement, &self.dir.logs());
        let (occurrences, _) = name_findings(
            &mut checked.judgement,
            &self.dir,
            &self.plan,
            Some(&self.history),
        );
        Ok(Checked {
            checked,
            occurrences,
            audit,
            damage,
        })
    }

    /// Checks the run again, and replaces its verdict, report and certificates.
    ///
    /// # Errors
    /// Changes nothing and fails if the verdict cannot be written. The same holds if the run's files are damaged or a
    /// violation cannot be checked again, because the stored verdict may then be the only record of a violation.
    pub fn replace_verdict(self) -> anyhow::Result<JudgedRun> {
        ensure!(
            !self.dir.is_in_use(),
            "the run is still in progress; wait for it to finish"
        );
        let info = self.dir.read_run()?;
        let result = self.check()?;
        let (damage, checked) = (result.damage.as_ref(), &result.checked);
        if let Some(damage) = damage.filter(|_| self.dir.verdict_json().exists()) {
            bail!("{damage}");
        }
        if let Ok(stored) = self.dir.read_verdict() {
            keep_violations(&stored, &checked.judgement)?;
        }
        self.dir.write_verdict(&checked.judgement)?;
        Ok(self.write_reports(info, result, Vec::new()))
    }

    /// Checks the run and writes the verdict, report and certificates to its directory. The verdict is written first,
    /// because the rest can be slow.
    ///
    /// For a new run, `finished` is the time at which its cluster was torn down. Such a run is also packed.
    pub fn judge_and_store(
        mut self,
        mut info: RunInfo,
        finished: Option<Instant>,
    ) -> anyhow::Result<JudgedRun> {
        // A new run has not updated `run.json` since its workloads started, because the disk may be full.
        self.info = Ok(info.clone());
        let result = self.check()?;
        let dir = &self.dir;
        let mut unwritten = Vec::new();
        let stored = dir.write_verdict(&result.checked.judgement);
        let is_stored = written(stored, &mut unwritten).is_some();
        if let Some(finished) = finished {
            written(Manifest::write(dir), &mut unwritten);
            let packed = keyquake_audit::pack(dir.path()).with_context(|| {
                format!(
                    "failed to pack {}; archive it with `tar --sparse`",
                    dir.path().display()
                )
            });
            written(packed, &mut unwritten);
            info.phases.push(PhaseTiming {
                name: "judge".to_owned(),
                ms: finished.elapsed().as_millis() as u64,
            });
            written(dir.write_run(&info), &mut unwritten);
        }
        Ok(JudgedRun {
            is_stored,
            ..self.write_reports(info, result, unwritten)
        })
    }

    /// Writes the files that accompany a stored verdict, and appends any errors to `unwritten`.
    fn write_reports(
        self,
        info: RunInfo,
        Checked {
            checked,
            occurrences,
            audit,
            ..
        }: Checked,
        mut unwritten: Vec<anyhow::Error>,
    ) -> JudgedRun {
        let StoredRun {
            dir, plan, history, ..
        } = self;
        if let Some(audit) = audit {
            written(dir.write_audit(&audit), &mut unwritten);
        }
        let report = report::build(&dir, &info, history, &plan, &checked.judgement);
        let report = written(report, &mut unwritten);
        let page = report.as_ref().and_then(|report| {
            written(dir.write_junit(report), &mut unwritten);
            written(dir.write_page(report), &mut unwritten)
        });
        let uncertified = written(write_certificates(&dir, &checked), &mut unwritten);
        let summary = report.map(|report| match &page {
            Some(page) => report.summary.with_report(page),
            None => report.summary,
        });
        JudgedRun {
            folder: dir,
            info,
            judgement: checked.judgement,
            occurrences: Some(occurrences),
            summary,
            page,
            is_stored: true,
            unwritten,
            uncertified: uncertified.unwrap_or_default(),
        }
    }
}

/// Fails if a violated invariant could not be checked again. Only a conclusive check may clear a violation.
fn keep_violations(stored: &Judgement, new: &Judgement) -> anyhow::Result<()> {
    for old in (stored.invariants.iter()).filter(|old| old.verdict == Verdict::Violated) {
        let reason = match new.invariant(&old.id) {
            Some(one) if one.verdict != Verdict::Inconclusive => continue,
            Some(one) => &one.reason,
            None if new.verdict == Verdict::Valid => continue,
            None => "its evidence is missing",
        };
        bail!(
            "the stored violation of {} is kept, because it could not be checked again: {reason}",
            keyquake_invariants::label(&old.id)
        );
    }
    Ok(())
}

/// Returns the value, or appends the error to `unwritten` and returns `None`.
fn written<T>(
    result: Result<T, impl Into<anyhow::Error>>,
    unwritten: &mut Vec<anyhow::Error>,
) -> Option<T> {
    result.map_err(|error| unwritten.push(error.into())).ok()
}

/// Writes the certificates to the run directory. Returns a message for each conclusive verdict that has no
/// certificate, with the reason.
fn write_certificates(dir: &RunDir, checked: &Judged) -> anyhow::Result<Vec<String>> {
    let mut uncertified = Vec::new();
    for certified in &checked.certified {
        let id = &certified.invariant;
        let certificate = certified.certificate.as_ref().map_err(String::clone);
        let text = certificate.and_then(|certificate| {
            check_counterexample(dir, certificate)?;
            Ok(certificate.text())
        });
        let decided = checked
            .judgement
            .invariant(id)
            .filter(|one| one.verdict != Verdict::Inconclusive);
        if let (Err(reason), Some(one)) = (&text, decided) {
            uncertified.push(format!(
                "the verdict for {} is {}, but it has no certificate: {reason}",
                keyquake_invariants::label(id),
                one.verdict
            ));
        }
        dir.write_certificate(id, text.as_deref().map_err(String::as_str))?;
    }
    Ok(uncertified)
}

/// Verifies the certificate of a violation against the history. This can fail even for a real violation, if confirming
/// the counterexample exceeds the verifier's search limit.
fn check_counterexample(dir: &RunDir, certificate: &Certificate) -> Result<(), String> {
    if certificate.verdict == Verdict::Violated.as_str() {
        let reader =
            stream::Reader::open(&dir.history(), None).map_err(|error| error.to_string())?;
        verify(certificate, reader).map_err(|error| error.to_string())?;
    }
    Ok(())
}
