//! Throughput and latency over time, in a bounded number of bins. The bin width doubles whenever the run no longer fits
//! into the bins.

use hdrhistogram::Histogram;

use super::Counts;
use super::kinds::latency_histogram;

/// The initial width of a bin.
const FIRST_WIDTH_NS: u64 = 250_000_000;

/// The maximum number of bins. With more, a bin would be narrower than a line on the page.
const MAX_BINS: u64 = 240;

/// The statistics of one time interval.
#[derive(Debug, Default)]
pub struct Bin {
    /// The operations that completed in the interval.
    pub counts: Counts,
    latency_us: Option<Histogram<u32>>,
}

impl Bin {
    pub(super) fn record_latency(&mut self, us: u64) {
        self.latency_us
            .get_or_insert_with(|| latency_histogram(2))
            .saturating_record(us);
    }

    /// Returns a latency quantile, in microseconds, of the successful operations that started in this bin, or `None`
    /// if there are none.
    pub fn latency_us(&self, quantile: f64) -> Option<u64> {
        self.latency_us
            .as_ref()
            .map(|histogram| histogram.value_at_quantile(quantile))
    }

    fn merge(&mut self, other: Bin) {
        self.counts.ok += other.counts.ok;
        self.counts.fail += other.counts.fail;
        self.counts.info += other.counts.info;
        self.latency_us = match (self.latency_us.take(), other.latency_us) {
            (Some(mut mine), Some(theirs)) => {
                // Both histograms have the same bounds, so adding them cannot fail.
                let added = mine.add(theirs);
                debug_assert!(added.is_ok());
                Some(mine)
            }
            (mine, theirs) => mine.or(theirs),
        };
    }
}

/// The statistics of one workload over time.
#[derive(Debug)]
pub struct TimeSeries {
    /// The number of completions in all bins.
    pub totals: Counts,
    width_ns: u64,
    bins: Vec<Bin>,
}

impl Default for TimeSeries {
    fn default() -> Self {
        TimeSeries {
            totals: Counts::default(),
            width_ns: FIRST_WIDTH_NS,
            bins: Vec::new(),
        }
    }
}

impl TimeSeries {
    pub fn width_ns(&self) -> u64 {
        self.width_ns
    }

    /// Returns the bins. The first one starts at the start of the run.
    pub fn bins(&self) -> &[Bin] {
        &self.bins
    }

    pub(super) fn at(&mut self, time_ns: u64) -> &mut Bin {
        while time_ns / self.width_ns >= MAX_BINS {
            self.widen();
        }
        let position = (time_ns / self.width_ns) as usize;
        if self.bins.len() <= position {
            self.bins.resize_with(position + 1, Bin::default);
        }
        &mut self.bins[position]
    }

    fn widen(&mut self) {
        self.width_ns *= 2;
        let mut merged: Vec<Bin> = Vec::with_capacity(self.bins.len().div_ceil(2));
        for (position, bin) in std::mem::take(&mut self.bins).into_iter().enumerate() {
            match merged.last_mut() {
                Some(last) if position % 2 == 1 => last.merge(bin),
                _ => merged.push(bin),
            }
        }
        self.bins = merged;
    }
}

#[cfg(test)]
mod tests {
    use elle_rs::history::Kind;

    use super::*;

    #[test]
    fn widening_preserves_counts_and_order() {
        let mut timeline = TimeSeries::default();
        for second in 0..10_000_u64 {
            let bin = timeline.at(second * 1_000_000_000);
            bin.counts.add(Kind::Ok);
            bin.record_latency(second + 1);
        }
        assert!(timeline.bins().len() as u64 <= MAX_BINS);
        assert_eq!(
            timeline.bins().iter().map(|bin| bin.counts.ok).sum::<u64>(),
            10_000
        );
        let slowest: Vec<_> = timeline
            .bins()
            .iter()
            .filter_map(|bin| bin.latency_us(1.0))
            .collect();
        assert!(slowest.is_sorted());
    }

    #[test]
    fn handles_maximum_timestamp() {
        let mut timeline = TimeSeries::default();
        timeline.at(u64::MAX).counts.add(Kind::Info);
        assert_eq!(timeline.bins().last().map(|bin| bin.counts.info), Some(1));
    }
}
