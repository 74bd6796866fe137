//! Summaries that exist only as Markdown, and trials that don't name their campaign.

use std::fs;
use std::ops::Range;
use std::path::Path;

use jiff::Timestamp;
use jiff::civil::DateTime;
use jiff::tz::TimeZone;
use keyquake_judge::Verdict;
use keyquake_trials::{TrialOrigin, TrialRecord};
use serde::Deserialize;

pub struct MarkdownSummary {
    pub time: Range<Timestamp>,
    pub verdict: Verdict,
    pub headline: Vec<String>,
    /// The title and the rows of each table that does not list findings. The first row has the heads.
    pub tables: Vec<(String, Vec<Vec<String>>)>,
}

impl MarkdownSummary {
    pub fn read(path: &Path) -> Option<MarkdownSummary> {
        let name = path.file_name()?.to_str()?.strip_suffix(".md")?;
        let started = DateTime::strptime("%Y%m%dT%H%M%SZ", name).ok()?;
        let written = fs::metadata(path).and_then(|data| data.modified()).ok()?;
        let text = fs::read_to_string(path).ok()?;
        let (head, sections) = text.split_once("\n## ").unwrap_or((&text, ""));
        let lines = head
            .lines()
            .filter(|line| !line.starts_with('#') && !line.is_empty());
        let headline = Vec::from_iter(lines.map(|line| line.replace("**", "")));
        let is_stated = |verdict: &Verdict| {
            headline
                .first()
                .is_some_and(|line| line.starts_with(verdict.as_str()))
        };
        Some(MarkdownSummary {
            time: TimeZone::UTC.to_timestamp(started).ok()?..Timestamp::try_from(written).ok()?,
            verdict: [Verdict::Valid, Verdict::Violated]
                .into_iter()
                .find(is_stated)
                .unwrap_or(Verdict::Inconclusive),
            tables: sections.split("\n## ").filter_map(table).collect(),
            headline,
        })
    }
}

fn table(section: &str) -> Option<(String, Vec<Vec<String>>)> {
    let (title, rest) = section.split_once('\n')?;
    let mut lines = rest.lines().filter(|line| line.starts_with('|'));
    let heads = Some(cells(lines.next()?)).filter(|heads| heads[0] != "finding")?;
    Some((
        title.to_owned(),
        [heads]
            .into_iter()
            .chain(lines.skip(1).map(cells))
            .collect(),
    ))
}

/// Splits a Markdown table row such as `| a | b \| c |` into its cells.
fn cells(line: &str) -> Vec<String> {
    let line = line.trim_start_matches("| ").trim_end_matches(" |");
    line.split(" | ")
        .map(|cell| cell.replace("\\|", "|"))
        .collect()
}

/// The start and end of each campaign, oldest first.
pub struct CampaignTimes(Vec<Range<Timestamp>>);

impl CampaignTimes {
    pub fn read(summaries: &Path) -> CampaignTimes {
        #[derive(Deserialize)]
        struct Times {
            began: Timestamp,
            ended: Timestamp,
            job: Option<String>,
        }
        let time = |path: &Path| {
            let json = fs::read(path.with_extension("json")).ok();
            match json.and_then(|json| serde_json::from_slice::<Times>(&json).ok()) {
                Some(times) => times.job.is_none().then_some(times.began..times.ended),
                None => Some(MarkdownSummary::read(path)?.time),
            }
        };
        let paths = fs::read_dir(summaries)
            .into_iter()
            .flatten()
            .flatten()
            .map(|entry| entry.path());
        let paths =
            paths.filter(|path| path.extension().is_some_and(|extension| extension == "md"));
        let mut all = Vec::from_iter(paths.filter_map(|path| time(&path)));
        all.sort_by_key(|time| time.start);
        CampaignTimes(all)
    }

    pub fn is_needed(trial: &TrialRecord) -> bool {
        trial.note.origin == TrialOrigin::Campaign
            && trial.note.campaign.is_none()
            && trial.note.part.is_none()
    }

    /// Returns the start of the campaign that was running when a trial started.
    pub fn campaign_of(&self, trial: &TrialRecord) -> Option<Timestamp> {
        Some(
            self.0
                .iter()
                .rfind(|time| time.contains(&trial.started))?
                .start,
        )
    }
}
