//! Reduces a log line to its template, which is the same in every run.

/// The number of words to keep. The rest of a line is mostly detail.
const WORDS_MAX: usize = 10;

/// Returns the first words of a text, without numbers, IDs, times, addresses and paths.
pub fn log_template(text: &str) -> String {
    log_template_with_limit(text, WORDS_MAX)
}

/// Like [`log_template`], but keeps up to `limit` words.
pub(crate) fn log_template_with_limit(text: &str, limit: usize) -> String {
    let is_stable = |word: &&str| {
        let letter_count = word.chars().filter(|ch| ch.is_alphabetic()).count();
        letter_count >= 2 && !word.contains(|ch: char| ch.is_ascii_digit() || ch == '/')
    };
    let words = text.split(|ch: char| ch.is_whitespace() || "=,;()[]{}\"'".contains(ch));
    let words: Vec<&str> = words
        .map(|word| word.trim_matches(|ch: char| !ch.is_alphanumeric()))
        .filter(is_stable)
        .take(limit)
        .collect();
    words.join(" ").to_lowercase()
}

/// Extracts the message and the error from a JSON log line in the format of zap or slog.
pub(crate) fn json_message(line: &str) -> Option<String> {
    let fields: serde_json::Value = serde_json::from_str(line).ok()?;
    let message = fields["msg"].as_str()?;
    Some(match fields["error"].as_str() {
        Some(error) => format!("{message}: {error}"),
        None => message.to_owned(),
    })
}
