//! Reads the campaign summaries in a results directory: JSON, or Markdown if an earlier version wrote them.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use jiff::Timestamp;
use jiff::civil::DateTime;
use jiff::tz::TimeZone;
use keyquake_judge::Verdict;
use keyquake_trials::TrialRecord;

use super::page::{SUMMARIES, circumstances, minute, outlook};
use super::section::{LinkedText, Section};
use super::stored::StoredSummary;
use super::summary::CampaignSummary;
use crate::findings::origin::BuildComparisons;

/// A campaign, as recorded in its summary.
pub struct StoredCampaign {
    pub started: Timestamp,
    /// The name of the job, if this is the merged summary of a sharded job.
    pub job: Option<String>,
    /// The name of the job, if this is the summary of one of its shards.
    of_job: Option<String>,
    /// The time at which the summary was last written.
    pub finished: Timestamp,
    pub verdict: Verdict,
    /// The verdict with its reason, and the trial counts.
    pub headline: Vec<String>,
    pub command: String,
    pub comparisons: BuildComparisons,
    /// All tables of the summary except those that list findings.
    pub tables: Vec<StoredTable>,
}

pub struct StoredTable {
    pub title: String,
    pub heads: Vec<String>,
    pub rows: Vec<Vec<LinkedText>>,
}

/// Returns all campaigns, newest first.
pub fn read(results: &Path) -> Vec<StoredCampaign> {
    let files = fs::read_dir(results.join(SUMMARIES))
        .into_iter()
        .flatten()
        .flatten()
        .filter(|file| {
            // Skip symbolic links, which may point outside the results directory.
            file.file_type().is_ok_and(|kind| kind.is_file())
        });
    let paths = files.map(|file| file.path().with_extension(""));
    let names: BTreeSet<PathBuf> = paths.collect();
    let campaign = |name: &PathBuf| {
        let stored = StoredSummary::read(&name.with_extension("json"));
        match stored {
            Ok(stored) => Some(StoredCampaign::of(stored.headline, &stored.summary)),
            Err(_) => of_markdown(&name.with_extension("md")),
        }
    };
    let mut campaigns: Vec<StoredCampaign> = names.iter().filter_map(campaign).collect();
    // Hide a shard's summary if the merged summary of its job is present.
    let jobs: BTreeSet<String> = campaigns
        .iter()
        .filter_map(|campaign| campaign.job.clone())
        .collect();
    campaigns.retain(|one| one.of_job.as_ref().is_none_or(|job| !jobs.contains(job)));
    campaigns.sort_by_key(|campaign| std::cmp::Reverse(campaign.started));
    let mut next = Timestamp::MAX;
    for campaign in campaigns
        .iter_mut()
        .filter(|campaign| campaign.job.is_none())
    {
        // `finished` may come from the summary's modification time, which is too late if the file was copied. Clamp it
        // to the start of the next campaign.
        campaign.finished = campaign.finished.min(next);
        next = campaign.started;
    }
    campaigns
}

impl StoredCampaign {
    pub(super) fn of(headline: Vec<String>, summary: &CampaignSummary) -> StoredCampaign {
        let table = |section: Section| StoredTable {
            title: section.title.to_owned(),
            heads: section.heads.iter().map(ToString::to_string).collect(),
            rows: section.rows,
        };
        StoredCampaign {
            started: summary.began,
            job: summary.job.clone(),
            of_job: summary.part.as_ref().map(|part| part.job.clone()),
            finished: summary.ended,
            verdict: summary.verdict,
            headline: headline.into_iter().chain(outlook(summary)).collect(),
            command: summary.command.clone(),
            comparisons: summary.comparisons.clone(),
            tables: circumstances(summary).map(table).into(),
        }
    }

    pub fn title(&self) -> String {
        format!("{}, campaign of {}", self.verdict, minute(self.started))
    }

    pub fn contains(&self, trial: &TrialRecord) -> bool {
        match &self.job {
            Some(job) => trial
                .note
                .part
                .as_ref()
                .is_some_and(|part| part.job == *job),
            None => (self.started..self.finished).contains(&trial.started),
        }
    }
}

/// Reads a summary from a version that stored only Markdown.
fn of_markdown(path: &Path) -> Option<StoredCampaign> {
    let name = path.file_name()?.to_str()?.strip_suffix(".md")?;
    let started = DateTime::strptime("%Y%m%dT%H%M%SZ", name).ok()?;
    let started = TimeZone::UTC.to_timestamp(started).ok()?;
    let written = fs::metadata(path).and_then(|data| data.modified()).ok()?;
    let text = fs::read_to_string(path).ok()?;
    let (head, sections) = text.split_once("\n## ").unwrap_or((&text, ""));
    let lines = head
        .lines()
        .filter(|line| !line.starts_with('#') && !line.is_empty());
    let headline: Vec<String> = lines.map(|line| line.replace("**", "")).collect();
    let verdict = [Verdict::Valid, Verdict::Violated]
        .into_iter()
        .find(|verdict| {
            headline
                .first()
                .is_some_and(|line| line.starts_with(verdict.as_str()))
        });
    let tables = sections.split("\n## ").filter_map(table);
    Some(StoredCampaign {
        started,
        job: None,
        of_job: None,
        finished: Timestamp::try_from(written).ok()?,
        verdict: verdict.unwrap_or(Verdict::Inconclusive),
        headline,
        command: String::new(),
        comparisons: BuildComparisons::new(),
        tables: tables
            .filter(|table| table.heads.first().is_none_or(|head| head != "finding"))
            .collect(),
    })
}

fn table(section: &str) -> Option<StoredTable> {
    let (title, rest) = section.split_once('\n')?;
    let mut lines = rest.lines().filter(|line| line.starts_with('|'));
    Some(StoredTable {
        title: title.to_owned(),
        heads: cells(lines.next()?),
        rows: lines.skip(1).map(cells).collect(),
    })
}

/// Splits a Markdown table row such as `| a | b \| c |` into its cells.
fn cells<T: From<String>>(line: &str) -> Vec<T> {
    let line = line.trim_start_matches("| ").trim_end_matches(" |");
    let cells = line.split(" | ").map(|cell| cell.replace("\\|", "|"));
    cells.map(T::from).collect()
}

#[cfg(test)]
mod tests {
    use keyquake_trials::Coverage;

    use super::*;
    use crate::campaign::inconclusive::CampaignNotes;
    use crate::campaign::output;
    use crate::findings::known::KnownFindings;

    #[test]
    fn reads_markdown_summaries() {
        let dir = tempfile::tempdir().unwrap();
        let campaigns = dir.path().join(SUMMARIES);
        fs::create_dir(&campaigns).unwrap();
        let text = "# Campaign of 2026-12-01 22:04 UTC\n\n**inconclusive: a \\| b**\n\n3 trials\n\n\
            ## What this campaign does not prove\n\n| why |\n|---|\n| 1 \\| 2 |\n\n\
            ## Findings\n\n| finding | breaks |\n|---|---|\n| F-1 | LIN |\n";
        for (name, text) in [
            ("20261201T220400Z.md", text),
            ("20261202T220400Z.md", "torn"),
            ("notes.md", "x"),
        ] {
            fs::write(campaigns.join(name), text).unwrap();
        }
        let read = read(dir.path());
        let started: Vec<String> = read.iter().map(|one| one.started.to_string()).collect();
        assert_eq!(started, ["2026-12-02T22:04:00Z", "2026-12-01T22:04:00Z"]);
        assert_eq!(read[0].headline, ["torn"]);
        assert_eq!(read[1].finished, read[0].started);
        assert_eq!(read[1].headline[1], "3 trials");
        assert_eq!(read[1].tables.len(), 1);
        assert_eq!(read[1].tables[0].rows[0][0].text, "1 | 2");
    }

    #[test]
    fn the_verdict_is_parsed_only_from_markdown() {
        let dir = tempfile::tempdir().unwrap();
        let started = "2026-12-01T22:04:00Z".parse().unwrap();
        let (notes, known) = (CampaignNotes::default(), KnownFindings::default());
        let coverage = Coverage::default().summary();
        let mut summary = CampaignSummary::of(&[], &[], &[], started, &notes, &known, coverage);
        summary.verdict = Verdict::Violated;
        let json = output::write(dir.path(), &summary)
            .unwrap()
            .with_extension("json");
        let reworded = StoredSummary::new(["valid".to_owned(), String::new()], &summary);
        fs::write(&json, serde_json::to_string(&reworded).unwrap()).unwrap();
        assert_eq!(read(dir.path())[0].verdict, Verdict::Violated);
        fs::remove_file(&json).unwrap();
        assert_eq!(read(dir.path())[0].verdict, Verdict::Violated);
    }

    #[test]
    fn prefers_json_to_markdown() {
        let dir = tempfile::tempdir().unwrap();
        let started = "2026-12-01T22:04:00Z".parse().unwrap();
        let (notes, known) = (CampaignNotes::default(), KnownFindings::default());
        let coverage = Coverage::default().summary();
        let summary = CampaignSummary::of(&[], &[], &[], started, &notes, &known, coverage);
        output::write(dir.path(), &summary).unwrap();
        let file = |extension| {
            dir.path()
                .join("campaigns/20261201T220400Z")
                .with_extension(extension)
        };
        fs::write(file("md"), "torn").unwrap();
        let campaign = &read(dir.path())[0];
        assert_eq!(campaign.finished, summary.ended);
        assert_eq!(campaign.headline[0], "inconclusive: no trial was run");
        assert_eq!(campaign.tables[0].rows[0][0].text, "no trial was run");
        // JSON in a newer format is ignored.
        fs::write(file("json"), "{\"format\": 2}").unwrap();
        assert_eq!(read(dir.path())[0].headline, ["torn"]);
    }
}
