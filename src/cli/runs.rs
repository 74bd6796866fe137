//! The options of the commands that work on several stored runs.

use clap::{Args, ValueEnum};
use jiff::civil::{Date, DateTime};
use jiff::tz::TimeZone;
use jiff::{SignedDuration, Timestamp};
use keyquake_judge::Verdict;
use keyquake_systems::SystemName;

use super::shared::ResultsArgs;
use super::store_name::StoreNameParser;

#[derive(Args)]
pub struct ListArgs {
    #[command(flatten)]
    pub filter: RunFilterArgs,
    #[command(flatten)]
    pub results: ResultsArgs,
    /// Print the runs as JSON
    #[arg(long)]
    pub json: bool,
}

#[derive(Args)]
pub struct DeleteArgs {
    /// The runs to delete, by ID, prefix or `latest` (default: all runs that match the filters)
    #[arg(value_name = "RUN")]
    pub runs: Vec<String>,
    #[command(flatten)]
    pub filter: RunFilterArgs,
    /// Also delete the runs that are needed to reproduce findings
    #[arg(long)]
    pub with_findings: bool,
    /// Print what would be deleted, without deleting anything
    #[arg(long)]
    pub dry_run: bool,
    #[command(flatten)]
    pub results: ResultsArgs,
    /// Print the runs as JSON
    #[arg(long)]
    pub json: bool,
}

#[derive(Args)]
pub struct CompareArgs {
    /// The first run: ID, prefix, `latest` or directory
    #[arg(value_name = "RUN")]
    pub first: String,
    /// The second run
    #[arg(value_name = "RUN")]
    pub second: String,
    #[command(flatten)]
    pub results: ResultsArgs,
    /// Print the comparison as JSON
    #[arg(long)]
    pub json: bool,
}

/// The options that filter runs. A run must match all of them.
#[derive(Args, Default)]
pub struct RunFilterArgs {
    /// Only runs with one of these verdicts
    #[arg(long, value_name = "VERDICTS", value_enum, value_delimiter = ',')]
    pub verdict: Vec<VerdictFilter>,
    /// Only runs that violated this invariant, such as `LIN`
    #[arg(long, value_name = "ID")]
    pub invariant: Option<String>,
    /// Only runs with this finding, such as `F-3k9q`
    #[arg(long, value_name = "FINDING")]
    pub finding: Option<String>,
    /// Only runs with a node on this release
    #[arg(long, value_name = "RELEASE")]
    pub release: Option<String>,
    /// Only runs of this store
    #[arg(long, value_parser = StoreNameParser)]
    pub system: Option<SystemName>,
    /// Only runs started since this date (`2027-03-01`) or time (`2027-03-01T22:00`), or at most this long ago (`7d`)
    #[arg(long, value_name = "WHEN", value_parser = timestamp)]
    pub since: Option<Timestamp>,
    /// Only runs started before this date or time, or more than this long ago
    #[arg(long, value_name = "WHEN", value_parser = timestamp)]
    pub before: Option<Timestamp>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum VerdictFilter {
    Valid,
    Violated,
    Inconclusive,
    /// Runs that were interrupted or are still in progress
    None,
}

impl VerdictFilter {
    pub fn fits(self, verdict: Option<Verdict>) -> bool {
        verdict
            == match self {
                VerdictFilter::Valid => Some(Verdict::Valid),
                VerdictFilter::Violated => Some(Verdict::Violated),
                VerdictFilter::Inconclusive => Some(Verdict::Inconclusive),
                VerdictFilter::None => None,
            }
    }
}

impl RunFilterArgs {
    /// Returns whether no filter was given.
    pub fn is_empty(&self) -> bool {
        let names = [&self.invariant, &self.finding, &self.release];
        self.verdict.is_empty()
            && names.iter().all(|name| name.is_none())
            && self.system.is_none()
            && self.since.is_none()
            && self.before.is_none()
    }
}

/// Parses a date, a time, or a duration before now. Dates and times without an offset use the local time zone.
fn timestamp(text: &str) -> Result<Timestamp, String> {
    if let Ok(timestamp) = text.parse::<Timestamp>() {
        return Ok(timestamp);
    }
    if let Ok(ago) = humantime::parse_duration(text) {
        let ago = SignedDuration::try_from(ago).map_err(|error| error.to_string())?;
        return Timestamp::now()
            .checked_sub(ago)
            .map_err(|error| error.to_string());
    }
    let day = text.parse::<Date>().map(|day| day.at(0, 0, 0, 0));
    let time = text.parse::<DateTime>().or(day);
    let time = time.map_err(
        |_| "expected a date (2027-03-01), a time (2027-03-01T22:00), or a duration (7d)",
    )?;
    let zoned = time.to_zoned_datetime(TimeZone::system());
    zoned
        .map(|zoned| zoned.timestamp())
        .map_err(|error| error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_dates_times_and_durations() {
        let day = timestamp("2027-03-01").unwrap();
        let evening = timestamp("2027-03-01T22:00").unwrap();
        assert_eq!((evening - day).as_hours(), 22);
        let exact = timestamp("2027-03-01T22:00:00Z").unwrap();
        assert_eq!(exact.to_string(), "2027-03-01T22:00:00Z");
        let week_ago = timestamp("7d").unwrap();
        assert_eq!((Timestamp::now() - week_ago).as_hours(), 168);
        assert!(timestamp("yesterday").is_err());
    }
}
