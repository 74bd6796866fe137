//! The initial values of counters. Most are just below a boundary, such as a power of two, at which a store may switch
//! encodings or overflow.

use elle_rs::history::Key;
use keyquake_formats::canary::Canary;
use keyquake_workloads::generator::KEYS_PER_WORKLOAD;

/// The number of counters with seed-independent initial values. They are the first keys in a workload's key range.
const FIXED: Key = 3;
/// The number of increments before a counter near `i64::MAX` overflows. A 30-second run performs more than this.
const INCREMENTS_LEFT: i64 = 100;
/// The bit widths of signed and unsigned integer types, and of floating-point significands.
const BITS: [u32; 9] = [7, 8, 15, 16, 23, 24, 31, 32, 53];

/// Returns a counter's initial value.
///
/// Of a workload's first three counters, two start at 0 and one starts near `i64::MAX`, which no increment may exceed.
/// All other counters start 2 to 8 below a boundary, which is a power of two or ten with either sign. The seed selects
/// the boundary.
pub(super) fn counter_start(canary: &Canary, key: Key) -> i64 {
    if key % KEYS_PER_WORKLOAD < FIXED {
        return match key % FIXED {
            2 => i64::MAX - INCREMENTS_LEFT,
            _ => 0,
        };
    }
    // Derive the choice from a canary, because canaries are the only seeded random data that all clients of a run
    // share.
    let mut random = canary.canary(key, 0).iter().fold(0_u64, |sum, byte| {
        sum.wrapping_mul(131).wrapping_add(u64::from(*byte))
    });
    let mut below = |bound: u64| {
        let digit = random % bound;
        random /= bound;
        digit
    };
    let magnitude: i64 = match below(2) {
        0 => 1 << BITS[below(BITS.len() as u64) as usize],
        _ => 10_i64.pow(below(19) as u32),
    };
    let boundary = match below(2) {
        0 => magnitude,
        _ => -magnitude,
    };
    boundary - 2 - below(7) as i64
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counters_start_below_every_boundary() {
        let starts = |seed| {
            let canary = Canary::of_seed(seed);
            Vec::from_iter((FIXED..2_000).map(|key| counter_start(&canary, key)))
        };
        let all = starts(1);
        assert_ne!(all, starts(2));
        let twos = BITS.into_iter().map(|bits| 1_i64 << bits);
        for magnitude in twos.chain((0..19).map(|digits| 10_i64.pow(digits))) {
            for boundary in [magnitude, -magnitude] {
                let is_near = |start: &i64| (boundary - 8..boundary).contains(start);
                assert!(all.iter().any(is_near), "{boundary}");
            }
        }
    }
}
