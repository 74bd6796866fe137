//! The words of a log line that are the same in every run.

/// The number of words that count; the rest is mostly detail.
const WORDS: usize = 10;

/// The first words of a text, without numbers, ids, times, addresses and paths.
pub fn lasting_words(text: &str) -> String {
    constant_words(text, WORDS)
}

/// Like [`lasting_words`], with another limit.
pub(crate) fn constant_words(text: &str, limit: usize) -> String {
    let is_lasting = |word: &&str| {
        let letters = word.chars().filter(|letter| letter.is_alphabetic()).count();
        letters >= 2 && !word.contains(|letter: char| letter.is_ascii_digit() || letter == '/')
    };
    let words =
        text.split(|letter: char| letter.is_whitespace() || "=,;()[]{}\"'".contains(letter));
    let words = words.map(|word| word.trim_matches(|letter: char| !letter.is_alphanumeric()));
    let words: Vec<&str> = words.filter(is_lasting).take(limit).collect();
    words.join(" ").to_lowercase()
}
