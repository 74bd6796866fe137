//! Maps keys and values to 32-bit numbers. Small values map to themselves, and the others are interned.

use rustc_hash::FxHashMap;

/// Numbers at or above this threshold encode an index into `large`.
const LARGE: u32 = 1 << 31;

/// The value of a register before the first write.
pub(crate) const NIL: u32 = u32::MAX;

#[derive(Clone, Default)]
pub(crate) struct Numbers {
    large: Vec<i64>,
    indexes: FxHashMap<i64, u32>,
}

impl Numbers {
    /// Returns the number of a value, or `None` if there are too many large values.
    #[inline]
    pub fn of(&mut self, value: i64) -> Option<u32> {
        match u32::try_from(value) {
            Ok(small) if small < LARGE => Some(small),
            _ => self.of_large(value),
        }
    }

    #[cold]
    fn of_large(&mut self, value: i64) -> Option<u32> {
        if let Some(&index) = self.indexes.get(&value) {
            return Some(index);
        }
        let index = u32::try_from(self.large.len()).ok()?.checked_add(LARGE)?;
        if index == NIL {
            return None;
        }
        self.large.push(value);
        self.indexes.insert(value, index);
        Some(index)
    }

    #[inline]
    pub fn value(&self, number: u32) -> i64 {
        match number.checked_sub(LARGE) {
            None => i64::from(number),
            Some(index) => self.large.get(index as usize).copied().unwrap_or_default(),
        }
    }

    /// Returns the length of the common prefix of two lists.
    pub fn common(&self, list: &[u32], other: &[i64]) -> usize {
        let pairs = || list.iter().zip(other);
        let small = pairs().position(|(&number, &value)| i64::from(number) != value);
        let Some(first) = small else {
            return list.len().min(other.len());
        };
        pairs()
            .skip(first)
            .position(|(&number, &value)| self.value(number) != value)
            .map_or(list.len().min(other.len()), |more| first + more)
    }
}
