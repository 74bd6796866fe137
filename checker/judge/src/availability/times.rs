//! Sets of time ranges, in nanoseconds since the start of the run.

use std::ops::{Deref, Range};

use keyquake_record::StarvedTime;

/// Sorted ranges that neither overlap nor touch.
#[derive(Clone, Debug, Default)]
pub(crate) struct Times(Vec<Range<u64>>);

impl Times {
    /// Adds a range, which must not start before any of the others.
    pub fn push(&mut self, range: Range<u64>) {
        match self.0.last_mut() {
            _ if range.is_empty() => {}
            Some(last) if range.start <= last.end => last.end = last.end.max(range.end),
            _ => self.0.push(range),
        }
    }

    /// Returns the parts that lie within a range.
    pub fn within(&self, range: Range<u64>) -> impl Iterator<Item = Range<u64>> {
        self[self.partition_point(|one| one.end <= range.start)..]
            .iter()
            .map(move |one| one.start.max(range.start)..one.end.min(range.end))
            .take_while(|part| !part.is_empty())
    }

    pub fn overlap_ns(&self, range: Range<u64>) -> u64 {
        self.within(range).map(|part| part.end - part.start).sum()
    }

    pub fn total_ns(&self) -> u64 {
        self.overlap_ns(0..u64::MAX)
    }

    /// Returns the range from the first start to the last end.
    pub fn span(&self) -> Range<u64> {
        let ends = self.first().zip(self.last());
        ends.map_or(0..0, |(first, last)| first.start..last.end)
    }

    pub fn without(&self, other: &Times) -> Times {
        let starts = [0].into_iter().chain(other.iter().map(|one| one.end));
        let ends = other.iter().map(|one| one.start).chain([u64::MAX]);
        starts
            .zip(ends)
            .flat_map(|(start, end)| self.within(start..end))
            .collect()
    }
}

impl FromIterator<Range<u64>> for Times {
    fn from_iter<I: IntoIterator<Item = Range<u64>>>(ranges: I) -> Times {
        let mut ranges = Vec::from_iter(ranges);
        ranges.sort_by_key(|range| range.start);
        let mut times = Times::default();
        ranges.into_iter().for_each(|range| times.push(range));
        times
    }
}

impl From<&[StarvedTime]> for Times {
    fn from(times: &[StarvedTime]) -> Times {
        times
            .iter()
            .map(|time| time.from_ns..time.until_ns)
            .collect()
    }
}

impl Deref for Times {
    type Target = [Range<u64>];

    fn deref(&self) -> &[Range<u64>] {
        &self.0
    }
}
