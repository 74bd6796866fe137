//! Shortens text for display.

/// Truncates a text to at most `max` characters, adding an ellipsis if anything was removed. The text is cut at a word
/// boundary unless its first word is too long.
pub fn shortened(text: &str, max: usize) -> String {
    let Some((limit, next)) = text.char_indices().nth(max) else {
        return text.to_owned();
    };
    let end = text[..limit + next.len_utf8()].rfind(char::is_whitespace);
    let kept = &text[..end.filter(|end| *end > 0).unwrap_or(limit)];
    format!("{}…", kept.trim_end_matches([' ', ',', ':', ';', '…']))
}

#[cfg(test)]
mod tests {
    use super::shortened;

    #[test]
    fn words_stay_intact() {
        assert_eq!(shortened("was replaced", 12), "was replaced");
        assert_eq!(shortened("it was, replaced", 12), "it was…");
        assert_eq!(shortened("was replaced by", 12), "was replaced…");
        assert_eq!(shortened("äöü", 2), "äö…");
    }
}
