//! The summary of a campaign as data, in a file beside its pages.

use std::fs;
use std::path::Path;

use anyhow::{Context, ensure};
use serde::{Deserialize, Serialize};

use super::summary::CampaignSummary;

const FORMAT: u32 = 1;

/// `S` is a [`CampaignSummary`], or a reference to one.
#[derive(Serialize, Deserialize)]
pub struct StoredSummary<S> {
    format: u32,
    /// The verdict with its reason, and the numbers of trials.
    pub headline: Vec<String>,
    /// Without its findings, when it is read: they are derived from the runs again.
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
            .with_context(|| format!("{} can't be used", path.display()))?;
        ensure!(
            stored.format <= FORMAT,
            "{} has format {}, this keyquake knows up to {FORMAT}",
            path.display(),
            stored.format
        );
        Ok(stored)
    }
}
