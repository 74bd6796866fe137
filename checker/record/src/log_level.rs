//! Recognizes the level of a line that a store has logged.

/// The maximum number of words in a logger's prefix, including the level.
const PREFIX_WORDS_MAX: usize = 5;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum LogLevel {
    /// Any level below a warning.
    Info,
    Warning,
    Error,
    /// The process exits after such a line.
    Fatal,
}

impl LogLevel {
    /// Returns the level of a line and the text after it. For a JSON line, that text is the whole line.
    pub fn split(line: &str) -> Option<(Self, &str)> {
        if line.starts_with('{')
            && let Ok(fields) = serde_json::from_str::<serde_json::Value>(line)
        {
            let name = ["level", "@level", "severity"]
                .iter()
                .find_map(|field| fields[field].as_str())?;
            return Some((Self::from_name(name)?, line));
        }
        let mut rest = line.trim_start();
        let mut is_after_text = false;
        for _ in 0..PREFIX_WORDS_MAX {
            let (word, after) = rest.split_once(char::is_whitespace).unwrap_or((rest, ""));
            rest = after.trim_start();
            if let Some(found) = Self::from_letter_prefix(word, rest) {
                return Some(found);
            }
            // Don't mistake "cannot read the info file" for a routine line.
            let is_text = is_after_text && word.bytes().all(|byte| byte.is_ascii_lowercase());
            let name = word.trim_start_matches("level=");
            let level = Self::from_name(name.trim_matches(['[', ']', ':']));
            if let Some(level) = level.filter(|level| !is_text || *level > Self::Info) {
                return Some((level, rest));
            }
            is_after_text = word.bytes().all(|byte| byte.is_ascii_alphabetic());
        }
        None
    }

    fn from_name(name: &str) -> Option<Self> {
        match name.to_ascii_lowercase().as_str() {
            "trc" | "trace" | "dbg" | "debug" | "inf" | "info" | "notice" => Some(Self::Info),
            "wrn" | "warn" | "warning" => Some(Self::Warning),
            "err" | "error" => Some(Self::Error),
            "ftl" | "fatal" | "crit" | "critical" => Some(Self::Fatal),
            _ => None,
        }
    }

    /// Recognizes the one-letter levels: `E | text` (capnslog), `E0103 text` (glog) and `[E] text`.
    fn from_letter_prefix<'a>(word: &str, rest: &'a str) -> Option<(Self, &'a str)> {
        let (letter, text) = match word.as_bytes() {
            [letter] => (letter, rest.strip_prefix("| ")?),
            [b'[', letter, b']'] => (letter, rest),
            [letter, date @ ..] if date.len() >= 4 && date.iter().all(u8::is_ascii_digit) => {
                (letter, rest)
            }
            _ => return None,
        };
        let level = match letter {
            b'T' | b'D' | b'I' | b'N' => Self::Info,
            b'W' => Self::Warning,
            b'E' => Self::Error,
            b'C' | b'F' => Self::Fatal,
            _ => return None,
        };
        Some((level, text))
    }
}

#[cfg(test)]
mod tests {
    use super::LogLevel::{self, Error, Fatal, Info, Warning};

    #[test]
    fn recognizes_the_levels_of_common_loggers() {
        for (prefix, level) in [
            ("2027-01-03 15:52:39.335224 C |", Fatal),
            ("2027-01-03 15:52:39.335224 N |", Info),
            ("[25] 2027/01/01 23:53:17.7 [WRN]", Warning),
            ("2027-01-01T23:55:01Z [ERROR] ", Error),
            ("2027-01-01T23:55:01Z\tinfo\t", Info),
            ("time=2027-01-01T23:55:01Z level=fatal", Fatal),
            ("raft2027/01/03 15:52:39 INFO:", Info),
            ("F0103", Fatal),
            ("[E]", Error),
        ] {
            let line = format!("{prefix} error: no key");
            assert_eq!(LogLevel::split(&line), Some((level, "error: no key")));
        }
        let line = r#"{"msg":"fatal error","level":"info"}"#;
        assert_eq!(LogLevel::split(line), Some((Info, line)));
    }

    #[test]
    fn ordinary_words_are_not_routine_levels() {
        for line in ["cannot read the info file", "I cannot start", "é", ""] {
            assert_eq!(LogLevel::split(line), None, "{line}");
        }
    }
}
