//! Formats lists and times for messages.

use std::fmt::Display;

/// Joins items into a list, as in `n1, n2 and n3`.
pub(crate) fn list<T: Display>(items: impl IntoIterator<Item = T>) -> String {
    let items: Vec<String> = items.into_iter().map(|item| item.to_string()).collect();
    match items.split_last() {
        Some((last, rest)) if !rest.is_empty() => format!("{} and {last}", rest.join(", ")),
        _ => items.concat(),
    }
}

pub(crate) fn seconds(time_ns: u64) -> String {
    format!("{:.1} s", time_ns as f64 / 1e9)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn formats_lists() {
        assert_eq!(list(["n1"]), "n1");
        assert_eq!(list(["n1", "n2"]), "n1 and n2");
        assert_eq!(list(["n1", "n2", "n3"]), "n1, n2 and n3");
    }
}
