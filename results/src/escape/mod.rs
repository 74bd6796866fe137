//! Escapes text from a store, so that no output format interprets it. Each format has one function, and all of them
//! show unprintable characters in the same way.

pub mod markdown;

use std::borrow::Cow;
use std::fmt::Write;

use maud::Html;
use quick_junit::XmlString;

/// Escapes unprintable characters in the form `\u001b`, which preserves the meaning of JSON strings. Newlines and tabs
/// are kept. This is all that a terminal needs.
pub fn visible(text: &str) -> Cow<'_, str> {
    if !has_unprintable(text) {
        return Cow::Borrowed(text);
    }
    let mut shown = String::with_capacity(text.len() + 16);
    // Windows line endings are harmless, so normalize them instead of escaping them.
    for ch in text.replace("\r\n", "\n").chars() {
        if is_unprintable(ch) {
            for unit in ch.encode_utf16(&mut [0; 2]) {
                let _ = write!(shown, "\\u{unit:04x}");
            }
        } else {
            shown.push(ch);
        }
    }
    Cow::Owned(shown)
}

fn is_unprintable(ch: char) -> bool {
    let reorders_text = matches!(ch, '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}');
    // HTML forbids all noncharacters, and XML forbids U+FFFE and U+FFFF.
    let is_noncharacter = matches!(ch, '\u{fdd0}'..='\u{fdef}') || u32::from(ch) & 0xfffe == 0xfffe;
    (ch.is_control() && ch != '\n' && ch != '\t') || reorders_text || is_noncharacter
}

fn has_unprintable(text: &str) -> bool {
    // In an unoptimized build, this loop is much faster than an iterator over the characters.
    let mut bytes = text.as_bytes();
    while let [byte, rest @ ..] = bytes {
        if matches!(*byte, ..0x09 | 0x0b..0x20 | 0x7f | 0xc2..)
            && text[text.len() - bytes.len()..].starts_with(is_unprintable)
        {
            return true;
        }
        bytes = rest;
    }
    false
}

/// Serializes HTML. maud has already escaped the markup characters in its text.
pub fn html(markup: Html) -> String {
    visible(&markup.into_string()).into_owned()
}

/// Converts text for quick-junit, which escapes the markup characters. On its own, it would keep U+FFFE, and drop tabs
/// and everything after an unterminated escape sequence.
pub(crate) fn xml(text: &str) -> XmlString {
    XmlString::new(visible(text).replace('\t', " "))
}

/// Returns the workflow command that GitHub Actions displays as an error of the job.
pub fn annotation(title: &str, message: &str) -> String {
    let encoded = |text| visible(text).replace('%', "%25").replace('\n', "%0A");
    let title = encoded(title).replace(':', "%3A").replace(',', "%2C");
    format!("::error title={title}::{}\n", encoded(message))
}

/// Escapes one character of anything that GitHub Actions, Azure Pipelines or TeamCity would execute as a command in a
/// job's log. Like [`visible`], it preserves the meaning of JSON strings.
pub fn ci_log(text: &str) -> Cow<'_, str> {
    if !text.contains("::") && !text.contains("##") {
        return Cow::Borrowed(text);
    }
    let lines = text
        .split_inclusive('\n')
        .map(|line| match line.trim_start().strip_prefix("::") {
            Some(rest) if rest.contains("::") => Cow::Owned(line.replacen(':', "\\u003a", 1)),
            _ => Cow::Borrowed(line),
        });
    let mut shown = String::from_iter(lines);
    for name in ["", "vso", "teamcity"] {
        shown = shown.replace(&format!("##{name}["), &format!("##{name}\\u005b"));
    }
    Cow::Owned(shown)
}
