//! A sort function for code outside of hot paths.

/// Sorts stably by a numeric key. The standard library's sorts are compiled separately for each item and key type,
/// whereas the core of this function is compiled only once.
pub(crate) fn sort_by_number<T>(items: &mut [T], number: impl Fn(&T) -> u64) {
    items.sort_by_cached_key(number);
}
