//! A batch of trial records in one file, which hosts exchange through the shared results location.

use std::collections::BTreeSet;

use anyhow::{Context, ensure};
use serde::{Deserialize, Serialize};

use crate::record::TrialRecord;

const FORMAT: u32 = 1;
/// The zstd compression level. A low level is enough, because records are very similar.
const LEVEL: i32 = 1;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Segment {
    format: u32,
    pub trials: Vec<TrialRecord>,
    /// The IDs of the trials whose run directory has been uploaded.
    #[serde(default)]
    pub stored: BTreeSet<String>,
}

impl Default for Segment {
    fn default() -> Self {
        Segment {
            format: FORMAT,
            trials: Vec::new(),
            stored: BTreeSet::new(),
        }
    }
}

impl Segment {
    /// Serializes the segment as compressed JSON.
    pub fn to_bytes(&self) -> anyhow::Result<Vec<u8>> {
        Ok(zstd::encode_all(&*serde_json::to_vec(self)?, LEVEL)?)
    }

    pub fn read(bytes: &[u8]) -> anyhow::Result<Segment> {
        let text = zstd::decode_all(bytes).context("the trial records are corrupt")?;
        let segment: Segment =
            serde_json::from_slice(&text).context("the trial records are corrupt")?;
        ensure!(
            segment.format <= FORMAT,
            "unsupported format {} (this version of keyquake supports up to {FORMAT})",
            segment.format
        );
        Ok(segment)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn round_trips_and_reports_corruption() {
        let mut segment = Segment::default();
        segment.trials.push(TrialRecord {
            id: "1".to_owned(),
            ..TrialRecord::default()
        });
        segment.stored.insert("1".to_owned());
        let bytes = segment.to_bytes().unwrap();
        let read = Segment::read(&bytes).unwrap();
        assert_eq!((read.trials[0].id.as_str(), read.stored.len()), ("1", 1));
        let error = Segment::read(&bytes[..bytes.len() / 2]).unwrap_err();
        assert_eq!(error.to_string(), "the trial records are corrupt");
    }
}
