//! Determines whether a subset of the indeterminate additions to a counter has a given sum.

/// The maximum number of disjoint ranges used to represent the possible sums. If the amounts are small, the sums are
/// mostly consecutive and need only a few ranges.
const RANGES_MAX: usize = 1 << 16;

/// Returns whether a subset of `amounts` adds up to `sum`. Also returns true if there are too many distinct sums to
/// decide.
pub(super) fn may_add_up(amounts: impl Iterator<Item = i64>, sum: i128) -> bool {
    let mut ranges = vec![(0, 0)];
    for amount in amounts.map(i128::from) {
        let mut all = ranges.clone();
        all.extend(
            ranges
                .drain(..)
                .map(|(low, high)| (low + amount, high + amount)),
        );
        all.sort();
        for (low, high) in all {
            match ranges.last_mut() {
                Some((_, end)) if low <= *end + 1 => *end = high.max(*end),
                _ => ranges.push((low, high)),
            }
        }
        if ranges.len() > RANGES_MAX {
            return true;
        }
    }
    ranges
        .iter()
        .any(|&(low, high)| (low..=high).contains(&sum))
}
