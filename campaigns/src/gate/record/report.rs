//! The result of `gate --record`, as JSON, Markdown and HTML.

use std::path::{Path, PathBuf};

use keyquake_judge::Verdict;
use keyquake_results::counted;
use maud::html;
use serde::Serialize;

use super::changes::{SymptomChange, changes};
use super::files::RecordFiles;
use super::session::RecordWork;
use crate::campaign::section::{LinkedText, Section, page_with};
use crate::findings::known::KnownFindings;
use crate::gate::blind_spot::BlindSpot;
use crate::gate::page::{blind_spots, write_files};

#[derive(Debug, Serialize)]
pub struct RecordReport {
    /// `Violated` if a symptom has risen significantly, and `Inconclusive` if the record is incomplete.
    pub verdict: Verdict,
    pub system: String,
    pub build: String,
    /// The number of trials in the record.
    pub trials: usize,
    /// The number of trials that this command has run or merged.
    pub added: usize,
    /// The name of the build that was recorded before.
    pub compared_with: Option<String>,
    pub changes: Vec<SymptomChange>,
    /// The name of each plan that has too few trials, and the reason.
    pub missing: Vec<(String, String)>,
    /// Why the record has fewer trials than were requested.
    pub interruptions: Vec<String>,
    pub blind_spots: Vec<BlindSpot>,
}

impl RecordReport {
    /// Stores the trials of `work` unless the record has them, and compares the record with the one before.
    pub fn of(
        work: RecordWork,
        files: &RecordFiles,
        known: &KnownFindings,
        interruptions: Vec<String>,
    ) -> anyhow::Result<RecordReport> {
        let added = work.trials.len();
        let record = files.extend(&work.outline.build, work.trials)?;
        let before = files.before(&record.build)?;
        let changes = before
            .as_ref()
            .map(|before| changes(before, &record, known))
            .unwrap_or_default();
        let verdict = if changes.iter().any(is_regression) {
            Verdict::Violated
        } else if work.missing.is_empty() && interruptions.is_empty() && added > 0 {
            Verdict::Valid
        } else {
            Verdict::Inconclusive
        };
        Ok(RecordReport {
            verdict,
            system: work.outline.system,
            build: record.build,
            trials: record.trials.len(),
            added,
            compared_with: before.map(|before| before.build),
            changes,
            missing: work.missing,
            interruptions,
            blind_spots: work.blind_spots,
        })
    }

    fn headline(&self) -> String {
        match self.verdict {
            Verdict::Violated => {
                let count = self.changes.iter().filter(|one| is_regression(one)).count();
                format!(
                    "{} became more frequent since the last record",
                    counted(count, "symptom")
                )
            }
            Verdict::Inconclusive => {
                "the record is incomplete; run the command again to add to it".to_owned()
            }
            Verdict::Valid => "the build is recorded; this is no release decision".to_owned(),
        }
    }

    fn summary(&self) -> String {
        let comparison = match &self.compared_with {
            Some(build) if self.changes.is_empty() => {
                format!("No symptom is new or more frequent than in the record of {build}.")
            }
            Some(build) => format!("It is compared with the record of {build}."),
            None => "There is no earlier record to compare it with.".to_owned(),
        };
        format!(
            "The record of build {} has {}, after adding {}. {comparison}",
            self.build,
            counted(self.trials, "trial"),
            self.added
        )
    }

    fn tables(&self) -> [Section; 4] {
        let changes = |title, is_significant| {
            let listed = self
                .changes
                .iter()
                .filter(|one| one.is_significant == is_significant);
            Section::new(
                title,
                &["finding", "title", "now", "before", "plan", "run"],
                listed.map(change_row),
            )
        };
        let missing = self
            .missing
            .iter()
            .map(|(plan, why)| vec![plan.as_str(), why]);
        let interruptions = self.interruptions.iter().map(|why| vec!["all", why]);
        [
            changes("New or more frequent", true),
            changes("New, but too rare to compare", false),
            Section::new(
                "Incomplete",
                &["plan", "reason"],
                interruptions.chain(missing),
            ),
            blind_spots::by_cause(&self.blind_spots),
        ]
    }

    pub fn markdown(&self) -> String {
        let tables = String::from_iter(self.tables().iter().map(Section::markdown));
        format!(
            "# {}: {}\n\n{}\n{tables}",
            self.verdict,
            self.headline(),
            self.summary()
        )
    }

    /// Writes the reports to the results directory, and returns the path of the HTML page.
    pub fn write(&self, results: &Path) -> anyhow::Result<PathBuf> {
        let (headline, mut tables) = (self.headline(), Vec::from(self.tables()));
        tables.push(blind_spots::by_plan(&self.blind_spots));
        for section in &mut tables {
            section.unlink(|run| results.join(run).join("report.html").is_file());
        }
        let lines = html! { p { strong { (headline) } } p { (self.summary()) } };
        let main = html! { @for section in &tables { (section.html()) } };
        let page = page_with(
            (&headline, "keyquake gate --record"),
            self.verdict,
            &lines,
            &main,
        );
        write_files(results, "record", page, self.markdown(), [])
    }
}

fn is_regression(change: &SymptomChange) -> bool {
    change.is_significant && !change.is_accepted
}

fn change_row(one: &SymptomChange) -> Vec<LinkedText> {
    let accepted = if one.is_accepted { "; accepted" } else { "" };
    vec![
        one.id.as_str().into(),
        format!("{} ({}{accepted})", one.title, one.severity).into(),
        one.now.to_string().into(),
        one.before.to_string().into(),
        one.plan.as_str().into(),
        LinkedText::run(&one.run),
    ]
}
