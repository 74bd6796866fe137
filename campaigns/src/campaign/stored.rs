//! The JSON summary of a campaign, which is stored next to the Markdown and HTML summaries.

use std::fs;
use std::path::Path;

use anyhow::{Context, ensure};
use serde::{Deserialize, Serialize};

use super::summary::CampaignSummary;

pub(super) const FORMAT: u32 = 1;

/// The content of the JSON file. `S` is a [`CampaignSummary`] or a reference to one.
#[derive(Serialize, Deserialize)]
pub struct StoredSummary<S> {
    format: u32,
    /// The verdict with its reason, and the trial counts.
    pub headline: Vec<String>,
    /// The summary. Findings are not deserialized, because they are derived from the runs again.
    #[serde(flatten)]
    pub summary: S,
}

impl<'a> StoredSummary<&'a CampaignSummary> {
    pub fn new(headline: [String; 2], summary: &'a CampaignSummary) -> Self {
        StoredSummary {
            format: FORMAT,
            headline: headline.into(),
            summary,
        }
    }
}

impl StoredSummary<CampaignSummary> {
    pub fn read(path: &Path) -> anyhow::Result<Self> {
        let text = fs::read(path).with_context(|| format!("failed to read {}", path.display()))?;
        let stored: Self = serde_json::from_slice(&text)
            .with_context(|| format!("failed to parse {}", path.display()))?;
        ensure!(
            stored.format <= FORMAT,
            "{} has unsupported format {} (this version of keyquake supports up to {FORMAT})",
            path.display(),
            stored.format
        );
        Ok(stored)
    }
}
