//! Identifies the log statement that printed a secret, so that two statements are reported as two leaks.

use std::fs::File;
use std::io::{self, BufRead, BufReader};
use std::path::Path;

/// The number of words that identify a statement. Later words are more likely to be its arguments.
const WORDS_MAX: usize = 3;
/// How far into a line the message may start, in bytes.
const PREFIX_MAX: usize = 512;
/// The words in the levels and timestamps of common loggers.
const LOGGER_WORDS: &str = "trace debug info notice warn warning error fatal am pm utc mon tue wed thu fri sat sun \
                            jan feb mar apr may jun jul aug sep oct nov dec";

/// Sets the statement for each offset in a process log. The offsets must be in ascending order.
pub(super) fn identify<'a>(
    path: &Path,
    leaks: impl Iterator<Item = (u64, &'a mut Option<String>)>,
) -> io::Result<()> {
    let mut log = BufReader::new(File::open(path)?);
    let (mut line, mut start) = (Vec::new(), 0);
    for (offset, found) in leaks {
        while start + line.len() as u64 <= offset {
            start += line.len() as u64;
            line.clear();
            if log.read_until(b'\n', &mut line)? == 0 {
                return Ok(());
            }
        }
        let prefix = &line[..PREFIX_MAX.min((offset - start) as usize)];
        *found = statement(&String::from_utf8_lossy(prefix));
    }
    Ok(())
}

/// Returns the first phrase of at least two words in the part of a line that precedes a secret. It is part of violation
/// IDs. A single word between punctuation is usually the name of a field or module.
fn statement(prefix: &str) -> Option<String> {
    let is_in_word = |ch: char| ch.is_alphanumeric() || "_-./\\=".contains(ch);
    let is_variable = |word: &&str| {
        !word.chars().all(|ch| ch.is_ascii_alphabetic())
            || LOGGER_WORDS
                .split(' ')
                .any(|known| word.eq_ignore_ascii_case(known))
    };
    // The last word is the start of the leaked value.
    let mut clauses = prefix
        .trim_end_matches(is_in_word)
        .split(|ch| ch != ' ' && !is_in_word(ch));
    clauses.find_map(|clause| {
        let words = Vec::from_iter(clause.split_whitespace());
        let phrase = words.split(is_variable).find(|phrase| phrase.len() > 1)?;
        Some(phrase[..phrase.len().min(WORDS_MAX)].join(" "))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ignores_the_logger_and_the_arguments() {
        for prefix in [
            "2026-12-20T04:11:02.1Z  INFO node::api: slow command: Set { value: v7.",
            "2026/12/20 04:11:02 WARN slow command key=abc value=v7.",
            "Sun Dec 20 04:11:02 UTC slow command abc",
            "12:M 20 Dec 2026 04:11:02.123 * slow command 17 was v7.",
            r#"{"level":"warn","caller":"kv/put.go:12","msg":"slow command","value":"v7."#,
            r#"level=warn msg="slow command" value=v7."#,
        ] {
            assert_eq!(
                statement(prefix).as_deref(),
                Some("slow command"),
                "{prefix}"
            );
        }
        assert_eq!(statement("  value: v7."), None);
    }
}
