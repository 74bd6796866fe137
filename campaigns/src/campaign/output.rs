//! Writes the summary of a campaign to the results directory.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::Context;
use keyquake_results::{document, write_atomically};
use keyquake_trials::TRIAL_NOTE;
use maud::Html;

use super::history::StoredCampaign;
use super::html::CampaignPage;
use super::page::{headline, markdown, tested};
use super::section::report_url;
use super::stored::StoredSummary;
use super::summary::CampaignSummary;
use crate::findings::catch_up::SUMMARIES;

/// Writes the summary in all formats, each atomically. Returns the path of the HTML page.
pub fn write(results: &Path, summary: &CampaignSummary) -> anyhow::Result<PathBuf> {
    let dir = results.join(SUMMARIES);
    let name = match &summary.job {
        Some(job) => format!("job-{job}"),
        None => summary.began.strftime("%Y%m%dT%H%M%SZ").to_string(),
    };
    let write = |extension: &str, text: String| {
        let path = dir.join(format!("{name}.{extension}"));
        fs::create_dir_all(&dir).with_context(|| format!("failed to create {}", dir.display()))?;
        write_atomically(&path, text.as_bytes())?;
        anyhow::Ok(path)
    };
    write("md", markdown(summary))?;
    let stored = StoredSummary::new(headline(summary), summary);
    write("json", serde_json::to_string(&stored)?)?;
    write("html", html(summary, results))
}

fn html(summary: &CampaignSummary, results: &Path) -> String {
    let run_url = |run: &str| {
        let has = |name: &str| results.join(run).join(name).is_file();
        // A trial that failed to run has no report, but its note contains the error.
        let note = || has(TRIAL_NOTE).then(|| format!("../{run}/{TRIAL_NOTE}"));
        has("report.html").then(|| report_url(run)).or_else(note)
    };
    let page = CampaignPage {
        findings: summary.findings(),
        has_campaign: true,
        has_previous: summary.has_previous,
        finding_url: &|one| run_url(&one.finding.shortest),
        run_url: &run_url,
    };
    let campaign = StoredCampaign::of(headline(summary).into(), summary);
    let tested = summary
        .system
        .as_ref()
        .map(|system| tested(system, &summary.builds, &summary.build_names));
    document(
        &campaign.title(),
        &page.body(&campaign, tested.as_deref(), &Html::default()),
    )
}
