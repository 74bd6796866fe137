//! Wraps text at word boundaries.

use textwrap::{Options, WordSeparator, WordSplitter};

/// A placeholder for a space at which no line break is allowed.
const JOINED: char = '\u{a0}';

/// Wraps a text to `width` characters. A longer word gets its own line. A command in backticks is never split, so
/// that it can be copied.
pub fn wrapped(text: &str, width: usize) -> Vec<String> {
    let mut is_command = false;
    let join = |ch: char| {
        is_command ^= ch == '`';
        match ch {
            ' ' if is_command => JOINED,
            ch => ch,
        }
    };
    let joined: String = text.chars().map(join).collect();
    // If the backticks are unbalanced, wrap the original text.
    let text = if is_command { text } else { &joined };
    let options = Options::new(width)
        .break_words(false)
        .word_separator(WordSeparator::AsciiSpace)
        .word_splitter(WordSplitter::NoHyphenation);
    let lines = textwrap::wrap(text, options).into_iter();
    lines.map(|line| line.replace(JOINED, " ")).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wraps_at_spaces_and_keeps_commands_intact() {
        let text = "it goes on; wait, or end it with `keyquake heal now` first";
        let lines = [
            "it goes on; wait, or end it",
            "with `keyquake heal now` first",
        ];
        assert_eq!(wrapped(text, 30), lines);
        assert_eq!(wrapped("a ` b c", 4), ["a `", "b c"]);
        assert_eq!(wrapped("to /a/long/path/", 8), ["to", "/a/long/path/"]);
    }
}
