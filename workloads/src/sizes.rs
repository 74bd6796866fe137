//! The sizes of written values.
//!
//! Most values are a few characters long, some are empty, and some have the largest size that a store must support. A
//! history records each value as a number. That number determines the value's size, so that every byte can be verified
//! when the value is read back.

use std::ops::Range;

use elle_rs::history::Value;

/// The width of each range of value numbers. A number's range (`value / RANGE`) determines the size of the value. Range
/// 0 has the default size.
pub(crate) const RANGE: Value = 1_000_000_000;
/// The default limit on the size of a value.
pub(crate) const LENGTH_USUAL_MAX: u64 = 12 << 20;
/// The highest limit on the size of a value that a plan may set.
pub const LENGTH_MAX: u64 = 20 << 20;
/// The size in bytes of the values in each range of value numbers, as pairs of `value / RANGE` and the size. Range 0
/// (the default size) and the range of [`EMPTY_VALUE`] are not listed.
const LENGTHS: [(Value, u64); 5] = [
    (1, 1 << 10),
    (2, 64 << 10),
    (3, 1 << 20),
    (4, LENGTH_USUAL_MAX),
    (6, LENGTH_MAX),
];
/// For each size in [`LENGTHS`], the approximate interval in seconds between writes of that size, regardless of the
/// operation rate. Large values must be rare, because every read of the key transfers the value until it is
/// overwritten.
const EVERY_S: [f64; 5] = [0.5, 2.0, 10.0, 25.0, 35.0];
/// The approximate fraction of operations that are writes.
pub(crate) const WRITES: f64 = 0.55;

/// The empty value. Like any other value, it is written at most once per key.
pub const EMPTY_VALUE: Value = 5 * RANGE;

/// Pads a value's text with pseudorandom letters to the size that its number specifies.
pub fn pad_value(text: String, value: Value) -> Vec<u8> {
    let mut bytes = text.into_bytes();
    if let Some(length) = value_length(value) {
        let mut state = value | 1;
        while bytes.len() < length {
            bytes.extend(
                xorshift(&mut state)
                    .to_le_bytes()
                    .map(|byte| b'A' + byte % 26),
            );
        }
        bytes.truncate(length);
    }
    bytes
}

/// Returns the next pseudorandom number. Xorshift is very cheap, and its output does not compress well.
pub(crate) fn xorshift(state: &mut u64) -> u64 {
    *state ^= *state << 13;
    *state ^= *state >> 7;
    *state ^= *state << 17;
    *state
}

/// Returns the size of a value, or `None` for the default size.
fn value_length(value: Value) -> Option<usize> {
    let (_, length) = LENGTHS.iter().find(|(range, _)| *range == value / RANGE)?;
    Some(*length as usize)
}

/// Returns the ranges of value numbers whose size is 12 MiB or more.
pub fn largest_values() -> Vec<Range<Value>> {
    LENGTHS
        .iter()
        .filter(|(_, length)| *length >= LENGTH_USUAL_MAX)
        .map(|(range, _)| range * RANGE..(range + 1) * RANGE)
        .collect()
}

/// Returns the value for the write with this sequence `number`. Usually this is `number` itself. Periodically, at
/// intervals that depend on `rate`, it is a number that stands for a large value of at most `longest` bytes.
pub(crate) fn with_length(number: Value, rate: f64, longest: u64) -> Value {
    let is_turn = |every_s: &f64| {
        let every = ((rate * WRITES * every_s) as Value).max(3);
        number % every == every / 2
    };
    // If several sizes are due, choose the largest, because it is the rarest.
    let allowed = LENGTHS.partition_point(|&(_, length)| length <= longest);
    let range = EVERY_S[..allowed].iter().rposition(is_turn);
    range.map_or(number, |index| LENGTHS[index].0 * RANGE + number)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn value_number_determines_length() {
        assert_eq!(value_length(17), None);
        assert_eq!(value_length(RANGE + 17), Some(1 << 10));
        assert_eq!(value_length(4 * RANGE + 17), Some(12 << 20));
        assert_eq!(value_length(EMPTY_VALUE), None);
        assert_eq!(value_length(Value::MAX), None);
    }

    #[test]
    fn all_sizes_occur_in_30_seconds_at_any_rate() {
        for rate in [10.0, 300.0, 5_000.0] {
            let numbers = 1..=(rate * WRITES * 30.0) as Value;
            let lengths: Vec<_> = numbers
                .filter_map(|number| value_length(with_length(number, rate, LENGTH_USUAL_MAX)))
                .collect();
            for &(_, length) in &LENGTHS[..4] {
                assert!(lengths.contains(&(length as usize)), "{length} at {rate}");
            }
            let bytes: usize = lengths.iter().sum();
            assert!(bytes < 30 << 20, "{bytes} at {rate}");
            let numbers = 1..=(rate * WRITES * 30.0) as Value;
            let bounded =
                numbers.filter_map(|number| value_length(with_length(number, rate, 1 << 20)));
            assert_eq!(bounded.max(), Some(1 << 20), "at {rate}");
            let numbers = 1..=(rate * WRITES * 30.0) as Value;
            let longest =
                numbers.filter_map(|number| value_length(with_length(number, rate, LENGTH_MAX)));
            assert_eq!(longest.max(), Some(20 << 20), "at {rate}");
        }
    }
}
