//! Formats counts for messages.

use std::fmt::Display;

/// Formats an unsigned integer with thousands separators: "4,217".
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

/// Formats an unsigned integer with the singular or plural of `noun`: "1 key", "4,217 keys".
pub(crate) fn count(number: impl Display, noun: &str) -> String {
    let number = grouped(number);
    match noun.strip_suffix("ry") {
        _ if number == "1" => format!("1 {noun}"),
        Some(stem) => format!("{number} {stem}ries"),
        None if noun.ends_with("ch") => format!("{number} {noun}es"),
        None => format!("{number} {noun}s"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn formats_counts() {
        assert_eq!(count(1, "delivery"), "1 delivery");
        assert_eq!(count(999, "delivery"), "999 deliveries");
        assert_eq!(count(0, "mismatch"), "0 mismatches");
        assert_eq!(count(1_234_567, "key"), "1,234,567 keys");
    }
}
