//! Reads the campaign summaries in a results directory.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use jiff::Timestamp;
use keyquake_judge::Verdict;
use keyquake_trials::JobShard;
use serde::Deserialize;

use super::page::{circumstances, minute, outlook, verdict_line};
use super::section::{LinkedText, Section};
use super::stored::{FORMAT, StoredSummary};
use super::summary::{CampaignSummary, verdict};
use crate::findings::catch_up::SUMMARIES;
use crate::findings::listed::ListedFinding;
use crate::findings::origin::BuildComparisons;
use crate::findings::totals::CampaignId;
use crate::upgrade::summaries::MarkdownSummary;

/// The few fields of a summary that identify a campaign.
#[derive(Deserialize)]
pub struct CampaignHead {
    format: u32,
    pub began: Timestamp,
    /// The name of the job, if this is the merged summary of a sharded job.
    job: Option<String>,
    /// The job and shard, if this is the summary of one shard.
    part: Option<JobShard>,
    #[serde(default)]
    pub comparisons: BuildComparisons,
    /// The path of the summary, without an extension.
    #[serde(skip)]
    path: PathBuf,
}

/// A campaign, as recorded in its summary.
pub struct StoredCampaign {
    pub started: Timestamp,
    pub job: Option<String>,
    /// The time at which the summary was last written.
    pub finished: Timestamp,
    pub verdict: Verdict,
    /// The verdict with its reason, and the trial counts.
    pub headline: Vec<String>,
    pub command: String,
    /// All tables of the summary except those that list findings.
    pub tables: Vec<StoredTable>,
}

pub struct StoredTable {
    pub title: String,
    pub heads: Vec<String>,
    pub rows: Vec<Vec<LinkedText>>,
}

/// Returns all campaigns, newest first.
pub fn read(results: &Path) -> Vec<CampaignHead> {
    let files = fs::read_dir(results.join(SUMMARIES))
        .into_iter()
        .flatten()
        .flatten();
    // Skip symbolic links, which may point outside the results directory.
    let files = files.filter(|file| file.file_type().is_ok_and(|kind| kind.is_file()));
    let names: BTreeSet<PathBuf> = files.map(|file| file.path().with_extension("")).collect();
    let mut campaigns = Vec::from_iter(names.into_iter().filter_map(CampaignHead::read));
    // Hide a shard's summary if the merged summary of its job is present.
    let jobs = BTreeSet::from_iter(campaigns.iter().filter_map(|one| one.job.clone()));
    campaigns.retain(|one| {
        one.part
            .as_ref()
            .is_none_or(|part| !jobs.contains(&part.job))
    });
    campaigns.sort_by_key(|campaign| std::cmp::Reverse(campaign.began));
    campaigns
}

impl CampaignHead {
    fn read(path: PathBuf) -> Option<CampaignHead> {
        let json = fs::read(path.with_added_extension("json")).ok();
        let head = json.and_then(|json| serde_json::from_slice::<CampaignHead>(&json).ok());
        let head = head.filter(|head| head.format <= FORMAT).or_else(|| {
            Some(CampaignHead {
                format: FORMAT,
                began: MarkdownSummary::read(&path.with_added_extension("md"))?
                    .time
                    .start,
                job: None,
                part: None,
                comparisons: BuildComparisons::new(),
                path: PathBuf::new(),
            })
        })?;
        Some(CampaignHead { path, ..head })
    }

    pub fn id(&self) -> CampaignId {
        let job = self
            .job
            .as_ref()
            .or(self.part.as_ref().map(|part| &part.job));
        job.map_or(CampaignId::Began(self.began), |job| {
            CampaignId::Job(job.clone())
        })
    }

    /// Reads the rest of the summary. Its verdict follows the `findings` as they are now, because the user may have
    /// accepted some since.
    pub fn load(&self, findings: &[&ListedFinding]) -> Option<StoredCampaign> {
        match StoredSummary::read(&self.path.with_added_extension("json")) {
            Ok(StoredSummary {
                mut headline,
                mut summary,
                ..
            }) => {
                let seen = findings.iter().copied().filter(|one| one.tonight > 0);
                let open = Vec::from_iter(seen.clone().filter(|one| one.is_open()));
                if let Some(first) = headline.first_mut().filter(|_| seen.count() > 0) {
                    summary.verdict = verdict(!open.is_empty(), &summary.gaps);
                    *first = verdict_line(&summary, summary.verdict, &open);
                }
                Some(StoredCampaign::of(headline, &summary))
            }
            Err(_) => MarkdownSummary::read(&self.path.with_added_extension("md"))
                .map(StoredCampaign::from),
        }
    }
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
            finished: summary.ended,
            verdict: summary.verdict,
            headline: headline.into_iter().chain(outlook(summary)).collect(),
            command: summary.command.clone(),
            tables: circumstances(summary).map(table).into(),
        }
    }

    pub fn title(&self) -> String {
        format!("{}, campaign of {}", self.verdict, minute(self.started))
    }
}

impl From<MarkdownSummary> for StoredCampaign {
    fn from(summary: MarkdownSummary) -> StoredCampaign {
        let table = |(title, mut rows): (String, Vec<Vec<String>>)| StoredTable {
            title,
            heads: rows.remove(0),
            rows: rows
                .into_iter()
                .map(|row| row.into_iter().map(LinkedText::from).collect())
                .collect(),
        };
        StoredCampaign {
            started: summary.time.start,
            job: None,
            finished: summary.time.end,
            verdict: summary.verdict,
            headline: summary.headline,
            command: String::new(),
            tables: summary.tables.into_iter().map(table).collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::campaign::output;
    use crate::campaign::summary::tests::summary;

    fn read(results: &Path) -> Vec<StoredCampaign> {
        super::read(results)
            .iter()
            .filter_map(|one| one.load(&[]))
            .collect()
    }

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
        assert_eq!(read[1].headline[1], "3 trials");
        assert_eq!(read[1].tables.len(), 1);
        assert_eq!(read[1].tables[0].rows[0][0].text, "1 | 2");
    }

    #[test]
    fn the_verdict_is_parsed_only_from_markdown() {
        let dir = tempfile::tempdir().unwrap();
        let started = "2026-12-01T22:04:00Z".parse().unwrap();
        let mut summary = summary(&[], 0, started, &Default::default());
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
        let summary = summary(&[], 0, started, &Default::default());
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
