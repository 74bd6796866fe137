//! The `register` workload: reads, writes and swaps of registers, with unique values.

use std::ops::Range;

use elle_rs::history::{Action, Key, Value};
use rand_chacha::ChaCha8Rng;

use super::{KEYS_PER_WORKLOAD, below};
use crate::client::{Capabilities, Protocol};
use crate::operation::Operation;
use crate::sizes::{EMPTY_VALUE, WRITES, with_length};
use crate::varied::{self, VARIED};
use crate::workload::{
    CAS, Generator, KnownValues, LARGE_VALUES, LONGEST_VALUE, Workload, WorkloadOptions,
};

pub static REGISTER: Workload = Workload {
    name: "register",
    protocol: Protocol::Resp,
    rate: 300.0,
    clients: 12,
    keys: 8,
    own_options: &[CAS, LARGE_VALUES, LONGEST_VALUE],
    missing_operation: |options, store| {
        let missing = options.cas && !store.compare_and_set;
        if store.registers {
            missing.then_some(("compare-and-set", ", or disable `cas`"))
        } else {
            Some(("read or write", ""))
        }
    },
    generator: |options, capabilities, first_key, rng| {
        Box::new(Register::new(options, capabilities, first_key, rng))
    },
    read: |_, key, _| Action::Read { key, value: None }.into(),
    model: None,
};

/// The maximum number of times that a workload repeats rejected values.
const REPEATS: u32 = 8;
/// At most one of this many values goes to a key of its own.
const STEP_MIN: Value = 4;

pub struct Register {
    rng: ChaCha8Rng,
    first_key: Key,
    keys: u32,
    swap: bool,
    compare_and_set: bool,
    large_values: bool,
    longest_value: u64,
    rate: f64,
    /// The keys to which the empty value has been written.
    emptied: Vec<Key>,
    next_value: Value,
    /// The lasting values that have yet to be written, smallest first.
    lasting: std::vec::IntoIter<Value>,
    /// The number of the next value that goes to a key of its own.
    next_written_once: Value,
    /// The key for the next value that is never overwritten. These keys follow the ordinary ones.
    next_key: Key,
    repeats_left: u32,
}

impl Register {
    pub(super) fn new(
        options: &WorkloadOptions,
        capabilities: Capabilities,
        first_key: Key,
        rng: ChaCha8Rng,
    ) -> Self {
        Self {
            rng,
            first_key,
            keys: options.keys,
            swap: capabilities.swap,
            compare_and_set: options.cas && capabilities.compare_and_set,
            large_values: options.large_values,
            longest_value: options.longest_value,
            rate: options.rate,
            emptied: Vec::new(),
            next_value: 1,
            lasting: varied::lasting(options).into_iter(),
            next_written_once: (options.rate * WRITES).ceil().max(STEP_MIN as f64) as Value,
            next_key: first_key + u64::from(options.keys),
            repeats_left: if options.large_values && options.clients == 1 {
                REPEATS
            } else {
                0
            },
        }
    }
}

impl Register {
    /// Returns a value that has never been written to this key.
    fn next_value(&mut self, key: Key) -> Value {
        let number = self.next_value;
        self.next_value += 1;
        if !self.large_values {
            return number;
        }
        // Write the empty value at most once per key, so that values stay unique.
        if below(&mut self.rng, 20) == 0 && !self.emptied.contains(&key) {
            self.emptied.push(key);
            return EMPTY_VALUE;
        }
        let value = with_length(number, self.rate, self.longest_value);
        let fits = varied::length(VARIED + number)
            .is_some_and(|length| length as u64 <= self.longest_value);
        if value == number && fits {
            VARIED + number
        } else {
            value
        }
    }

    /// Returns the write of a lasting value, if one is due. They are due after about a second, when the table or most
    /// buckets exist.
    fn next_lasting(&mut self) -> Option<Action> {
        let key = self.next_key;
        if (self.next_value as f64) < self.rate * WRITES
            || key >= self.first_key + KEYS_PER_WORKLOAD
        {
            return None;
        }
        let value = self.lasting.next()?;
        self.next_key += 1;
        Some(Action::Write { key, value })
    }

    /// Returns a write to a new key, if one is due. The other keys are soon overwritten, which would make lost data look
    /// like a stale read. These writes become rarer later in the run, so that the final reads stay short.
    fn next_once(&mut self) -> Option<Action> {
        let (key, value) = (self.next_key, self.next_value);
        if value < self.next_written_once {
            return None;
        }
        self.next_written_once = value + ((self.rate / 4.0) as Value).max(value / 20).max(STEP_MIN);
        self.next_key += 1;
        self.next_value += 1;
        Some(Action::Write { key, value })
    }

    /// Returns another write of a rejected value, which shows whether the store always rejects it. It goes to a new
    /// key, because the first write may have taken effect.
    fn next_repeat(&mut self, seen: &KnownValues) -> Option<Action> {
        let key = self.next_key;
        let value = seen
            .repeatable
            .filter(|_| key < self.first_key + KEYS_PER_WORKLOAD)?;
        self.repeats_left = self.repeats_left.checked_sub(1)?;
        self.next_key += 1;
        Some(Action::Write { key, value })
    }

    /// Generates 45% reads, 25% writes and 30% swaps. With compare-and-set, the mix is 40% reads, 15% writes, 20% swaps
    /// and 25% compare-and-sets. An unsupported action becomes a write, as does a compare-and-set for which no expected
    /// value is known.
    ///
    /// The number of random values consumed does not depend on the values that the client has observed (`seen`), so the
    /// store's responses can't change the random choices of later operations.
    fn next_action(&mut self, seen: &KnownValues) -> Action {
        let key = self.first_key + below(&mut self.rng, u64::from(self.keys));
        let percent = below(&mut self.rng, 100);
        let (reads, writes, swaps) = if self.compare_and_set {
            (40, 15, 20)
        } else {
            (45, 25, 30)
        };
        if percent < reads {
            return Action::Read { key, value: None };
        }
        let value = self.next_value(key);
        if percent < reads + writes {
            return Action::Write { key, value };
        }
        if percent < reads + writes + swaps && self.swap {
            return Action::Swap {
                key,
                value,
                old: None,
            };
        }
        match seen.value(key) {
            Some(expected) if self.compare_and_set => Action::Cas {
                key,
                expected,
                value,
                swapped: false,
            },
            _ => Action::Write { key, value },
        }
    }
}

impl Generator for Register {
    fn next(&mut self, seen: &KnownValues) -> Option<Operation> {
        let write = self
            .next_repeat(seen)
            .or_else(|| self.next_lasting())
            .or_else(|| self.next_once());
        Some(write.unwrap_or_else(|| self.next_action(seen)).into())
    }

    fn keys(&self) -> Range<Key> {
        self.first_key..self.next_key
    }
}

#[cfg(test)]
mod tests {
    use rand_chacha::rand_core::SeedableRng;

    use super::*;
    use crate::client_error::ClientErrorKind::Rejected;

    #[test]
    fn writes_some_keys_once_throughout_a_run() {
        let (options, rng) = (WorkloadOptions::of(&REGISTER), ChaCha8Rng::seed_from_u64(1));
        let mut register = Register::new(&options, Capabilities::NONE, 0, rng);
        let minute =
            (0..60 * 300).filter_map(|_| register.next(&KnownValues::default())?.changed());
        let once = Vec::from_iter(minute.filter(|(key, _)| *key >= 8));
        assert!((40..80).contains(&once.len()), "{}", once.len());
        assert!(
            once.iter()
                .zip(8..)
                .all(|((key, _), expected)| *key == expected)
        );
        assert!(once[0].1 < 200 && once[once.len() - 1].1 > 9_000);
    }

    #[test]
    fn rejected_value_is_repeated_on_new_keys() {
        for (class, repeats) in [("unknown", REPEATS), ("too-large", 0), ("not-leader", 0)] {
            let options = WorkloadOptions {
                clients: 1,
                large_values: true,
                ..WorkloadOptions::of(&REGISTER)
            };
            let rng = ChaCha8Rng::seed_from_u64(1);
            let mut register = Register::new(&options, Capabilities::NONE, 0, rng);
            let (mut seen, mut keys) = (KnownValues::default(), Vec::new());
            for _ in 0..20 {
                seen.note_outcome(Some(77), Some(&Rejected(class).with("no")));
                assert_eq!(register.next_repeat(&seen), None);
                seen.note_outcome(Some(1), None);
                if let Some((key, 77)) = register.next(&seen).unwrap().changed() {
                    keys.push(key);
                }
            }
            assert_eq!(keys, Vec::from_iter(8..8 + Key::from(repeats)), "{class}");
        }
    }
}
