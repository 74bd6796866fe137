//! Sort functions with little code per item type.

/// Sorts stably by a numeric key. The standard library's sorts are compiled separately for each item and key type,
/// whereas the core of this function is compiled only once.
pub(crate) fn sort_by_number<T>(items: &mut [T], number: impl Fn(&T) -> u64) {
    items.sort_by_cached_key(number);
}

/// Like [`sort_by_number`], but faster if most items are close to their final positions, as the operations of a few
/// clients are.
pub(crate) fn sort_nearly_sorted<T: Copy>(items: &mut [T], number: impl Fn(&T) -> u64) {
    let mut moves = 0;
    for next in 1..items.len() {
        let (item, mut at) = (items[next], next);
        while at > 0 && number(&items[at - 1]) > number(&item) {
            items[at] = items[at - 1];
            at -= 1;
        }
        items[at] = item;
        moves += next - at;
        // Insertion sort takes quadratic time on other input.
        if moves > 8 * next {
            return sort_by_number(items, number);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sorts_stably_at_any_displacement() {
        for spread in [1, 5, 40, 1_000] {
            let mut items = Vec::from_iter((0..300).map(|at| (at / 2 + at * 7919 % spread, at)));
            let mut expected = items.clone();
            expected.sort_unstable();
            sort_nearly_sorted(&mut items, |item| item.0);
            assert_eq!(items, expected);
        }
    }
}
