//! The lengths of values. Most are a few letters; some are empty, and some are as long as a store
//! must support. A value's number tells its length, so that every byte can be checked when it is
//! read back.

use elle_rs::history::Value;

/// Numbers below this are values of the usual length; each further range has a length of its own.
const RANGE: Value = 1_000_000_000;
/// The length of the longest values, unless a plan allows longer ones.
pub(crate) const LENGTH_USUAL_MAX: u64 = 12 << 20;
/// The length of the longest values that a plan may allow.
pub const LENGTH_MAX: u64 = 20 << 20;
/// The ranges behind the first, with their lengths in bytes. The one of [`EMPTY_VALUE`] is left out.
const LENGTHS: [(Value, u64); 5] = [
    (1, 1 << 10),
    (2, 64 << 10),
    (3, 1 << 20),
    (4, LENGTH_USUAL_MAX),
    (6, LENGTH_MAX),
];
/// A value of each length is written about once in so many seconds, whatever the rate: until it is
/// replaced, each read of its key carries it.
const EVERY_S: [f64; 5] = [0.5, 2.0, 10.0, 25.0, 35.0];
/// The approximate share of writes among the operations.
const WRITES: f64 = 0.55;

/// The empty value. It is written to a key at most once, as each value is.
pub const EMPTY_VALUE: Value = 5 * RANGE;

/// A value's text with letters behind it, up to the value's length.
pub fn with_letters(text: String, value: Value) -> Vec<u8> {
    let mut bytes = text.into_bytes();
    if let Some(length) = value_length(value) {
        // Xorshift: no compressor makes it much shorter, and it costs next to nothing.
        let mut state = value | 1;
        while bytes.len() < length {
            state ^= state << 13;
            state ^= state >> 7;
            state ^= state << 17;
            bytes.extend(state.to_le_bytes().map(|byte| b'A' + byte % 26));
        }
        bytes.truncate(length);
    }
    bytes
}

/// The length of a value, unless it is the usual one.
fn value_length(value: Value) -> Option<usize> {
    let (_, length) = LENGTHS.iter().find(|(range, _)| *range == value / RANGE)?;
    Some(*length as usize)
}

/// The value of this number, with the length that its turn gives it at this rate of operations, if that is not
/// above `longest`.
pub(crate) fn with_length(number: Value, rate: f64, longest: u64) -> Value {
    let is_turn = |every_s: &f64| {
        let every = ((rate * WRITES * every_s) as Value).max(3);
        number % every == every / 2
    };
    // The longest first: they are the rarest.
    let allowed = LENGTHS.partition_point(|&(_, length)| length <= longest);
    let range = EVERY_S[..allowed].iter().rposition(is_turn);
    range.map_or(number, |place| LENGTHS[place].0 * RANGE + number)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_tells_its_length() {
        assert_eq!(value_length(17), None);
        assert_eq!(value_length(RANGE + 17), Some(1 << 10));
        assert_eq!(value_length(4 * RANGE + 17), Some(12 << 20));
        assert_eq!(value_length(EMPTY_VALUE), None);
        assert_eq!(value_length(Value::MAX), None);
    }

    #[test]
    fn in_half_a_minute_there_is_every_length_at_any_rate_and_few_are_long() {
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
