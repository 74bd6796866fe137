//! Sorts the elements of maps and sets in a token buffer, so that equal values such as `{:a 1, :b 2}` and
//! `{:b 2, :a 1}` have identical tokens.

use super::token::{Parts, Shape, Token, Value};

/// Iterates over the entries of a map, each a key and its value, or the elements of a set.
struct Entries<'a> {
    left: &'a [Token],
    is_map: bool,
}

impl<'a> Iterator for Entries<'a> {
    type Item = &'a [Token];

    fn next(&mut self) -> Option<&'a [Token]> {
        let mut parts = Parts::over(self.left);
        parts.next()?;
        if self.is_map {
            parts.next();
        }
        let (entry, left) = self.left.split_at(self.left.len() - parts.rest().len());
        self.left = left;
        Some(entry)
    }
}

/// Sorts the elements of a map or set. Nested maps and sets must already be sorted.
pub(super) fn sort(within: &mut [Token], shape: Shape) {
    let entries = || Entries {
        left: within,
        is_map: shape == Shape::Map,
    };
    if shape == Shape::Sequence || entries().is_sorted() {
        return;
    }
    let mut sorted: Vec<&[Token]> = entries().collect();
    sorted.sort_unstable();
    let sorted = sorted.concat();
    within.copy_from_slice(&sorted);
}

/// Recursively sorts all maps and sets in a value. Call this after changing the value's tokens.
pub(super) fn sort_all(value: &mut [Token]) {
    let Some(&Token::Open(shape, _)) = value.first() else {
        return;
    };
    let within = &mut value[1..];
    let mut at = 0;
    while at < within.len() {
        let length = Parts::over(&within[at..])
            .next()
            .map_or(1, |part: Value<'_>| part.tokens().len());
        sort_all(&mut within[at..at + length]);
        at += length;
    }
    sort(within, shape);
}
