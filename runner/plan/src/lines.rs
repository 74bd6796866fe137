//! Finds the line numbers of a plan's faults, for errors that are only detected after parsing.

use keyquake_nemesis::ScheduleError;
use serde::Deserialize;
use serde::de::IgnoredAny;

#[derive(Deserialize)]
struct Faults {
    faults: Vec<toml::Spanned<IgnoredAny>>,
}

/// Adds the line number of the fault to which the error refers.
pub(super) fn with_line(error: anyhow::Error, text: &str) -> anyhow::Error {
    let number = match error.downcast_ref::<ScheduleError>() {
        Some(ScheduleError { number, .. }) => *number,
        _ => return error,
    };
    match line_of(text, number) {
        Some(line) => error.context(format!("line {line}")),
        None => error,
    }
}

/// Returns the line of the fault with this number. Both are one-based.
fn line_of(text: &str, number: usize) -> Option<usize> {
    let faults = toml::from_str::<Faults>(text).ok()?.faults;
    let start = faults.get(number.checked_sub(1)?)?.span().start;
    Some(1 + text.get(..start)?.matches('\n').count())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_lines_of_inline_and_table_faults() {
        let inline = "format = 1\nfaults = [\n  { a = 1 },\n\n  { a = 2 },\n]\n";
        let tables = "[[faults]]\na = 1\n\n# more\n[[faults]]\na = 2\n";
        assert_eq!(line_of(inline, 2), Some(5));
        assert_eq!(line_of(tables, 1), Some(1));
        assert_eq!(line_of(tables, 2), Some(5));
        assert_eq!(line_of(tables, 3), None);
    }
}
