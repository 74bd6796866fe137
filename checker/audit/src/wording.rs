//! Formats numbers and lists for messages.

use std::fmt::Display;

/// Formats an unsigned integer with thousands separators, as in `7,755`.
pub(crate) fn grouped(number: impl Display) -> String {
    let digits = number.to_string();
    let mut text = String::new();
    for (index, digit) in digits.chars().enumerate() {
        if index > 0 && (digits.len() - index).is_multiple_of(3) {
            text.push(',');
        }
        text.push(digit);
    }
    text
}

/// Formats an unsigned integer with the singular or plural of `noun`, as in `1 row` or `2,654 rows`.
pub(crate) fn count(number: impl Display, noun: &str) -> String {
    let number = grouped(number);
    if number == "1" {
        return format!("1 {noun}");
    }
    match noun.strip_suffix('y') {
        Some(stem) if !stem.ends_with('e') => format!("{number} {stem}ies"),
        _ if noun.ends_with('s') => format!("{number} {noun}es"),
        _ => format!("{number} {noun}s"),
    }
}

/// Joins items into a list, as in `n1, n2 and n3`.
pub(crate) fn list<T: Display>(items: impl IntoIterator<Item = T>) -> String {
    let items: Vec<String> = items.into_iter().map(|item| item.to_string()).collect();
    match items.split_last() {
        Some((last, rest)) if !rest.is_empty() => format!("{} and {last}", rest.join(", ")),
        _ => items.concat(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn formats_counts() {
        assert_eq!(count(0, "row"), "0 rows");
        assert_eq!(count(1, "disk copy"), "1 disk copy");
        assert_eq!(count(999, "disk copy"), "999 disk copies");
        assert_eq!(count(1_000, "key"), "1,000 keys");
        assert_eq!(count(1_234_567, "process"), "1,234,567 processes");
    }

    #[test]
    fn formats_lists() {
        assert_eq!(list(["n1"]), "n1");
        assert_eq!(list(["n1", "n2"]), "n1 and n2");
        assert_eq!(list(["n1", "n2", "n3"]), "n1, n2 and n3");
    }
}
