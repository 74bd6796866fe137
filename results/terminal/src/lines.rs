//! Breaks long texts into lines between words.

use textwrap::{Options, WordSeparator, WordSplitter};

/// Stands for a space where no line may end.
const JOINED: char = '\u{a0}';

/// The lines of a text that has so many characters in a line. A longer word has a line of its own, and a command in
/// backticks stays whole, so that it can be copied.
pub fn wrapped(text: &str, width: usize) -> Vec<String> {
    let mut is_command = false;
    let join = |letter: char| {
        is_command ^= letter == '`';
        match letter {
            ' ' if is_command => JOINED,
            letter => letter,
        }
    };
    let joined: String = text.chars().map(join).collect();
    // A single backtick joins nothing.
    let text = if is_command { text } else { &joined };
    let options = Options::new(width)
        .break_words(false)
        .word_separator(WordSeparator::AsciiSpace)
        .word_splitter(WordSplitter::NoHyphenation);
    let lines = textwrap::wrap(text, options).into_iter();
    lines.map(|line| line.replace(JOINED, " ")).collect()
}

/// The beginning of a text, up to the end of a word.
pub fn beginning(text: &str, most: usize) -> String {
    let Some((cut, _)) = text.char_indices().nth(most) else {
        return text.to_owned();
    };
    let text = &text[..cut];
    let end = text.rfind(' ').unwrap_or(cut);
    format!("{} …", text[..end].trim_end_matches([',', ';', '.', ' ']))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_end_between_words_and_commands_stay_whole() {
        let text = "it goes on; wait, or end it with `keyquake heal now` first";
        let lines = [
            "it goes on; wait, or end it",
            "with `keyquake heal now` first",
        ];
        assert_eq!(wrapped(text, 30), lines);
        assert_eq!(wrapped("a ` b c", 4), ["a `", "b c"]);
        assert_eq!(wrapped("to /a/long/path/", 8), ["to", "/a/long/path/"]);
    }

    #[test]
    fn a_text_ends_with_a_word() {
        assert_eq!(beginning("one two", 7), "one two");
        assert_eq!(beginning("one, two three", 9), "one, two …");
        assert_eq!(beginning("one, two", 6), "one …");
        assert_eq!(beginning("äöüäöü", 3), "äöü …");
    }
}
