//! Reduces a wrong response to a text that is the same in every run of one build.

use std::collections::BTreeSet;

use keyquake_record::stable_hash;
use serde_json::Value as Json;

use super::pattern::{Mismatch, bounds, excerpt};

const MASK: &str = "*";
/// A number with this many digits may be a timestamp or a remaining TTL.
const TIME_DIGITS: usize = 6;
/// A word of this length may be a generated ID, a token or a receipt.
const ID_CHARS: usize = 16;
/// The width of the zero-padded numbers that a script's repetitions generate.
const COUNTER_DIGITS: usize = 7;

pub(super) struct ResponseNormalizer {
    /// The words of the script, which are constants even if they look generated.
    constants: BTreeSet<&'static str>,
    /// The texts that depend on the plan or its seed, each with its placeholder.
    generated: Vec<(String, &'static str)>,
}

impl ResponseNormalizer {
    pub fn new(script: &'static str, prefix: &str) -> Self {
        Self {
            constants: script.split(|one| !is_in_word(one)).collect(),
            generated: vec![(prefix.to_owned(), "${k}")],
        }
    }

    pub fn add_canary(&mut self, canary: String) {
        self.generated.push((canary, "${canary}"));
    }

    /// Describes the wrong parts of a response. A long description is shortened, and ends with a hash of all of it.
    pub fn describe(&self, differences: &[Mismatch<'_>]) -> String {
        let parts = differences
            .iter()
            .map(|one| self.text(&one.path) + &self.value(one.expected, one.found));
        let whole = Vec::from_iter(parts).join("; ");
        let shown = excerpt(&whole, 0);
        if shown == whole {
            return whole;
        }
        let hash = stable_hash(whole.as_bytes()) as u32;
        format!("{shown} ({hash:08x})")
    }

    fn value(&self, pattern: &Json, found: &Json) -> String {
        let wildcard = pattern.as_str().and_then(|text| text.strip_prefix('?'));
        match (found, wildcard.map(bounds)) {
            (Json::Array(items), _) => {
                let is_unordered = pattern[0] == "?unordered";
                let mut items = Vec::from_iter(items.iter().enumerate().map(|(index, item)| {
                    self.value(
                        if is_unordered {
                            &Json::Null
                        } else {
                            &pattern[index]
                        },
                        item,
                    )
                }));
                if is_unordered {
                    items.sort();
                }
                format!("[{}]", items.join(","))
            }
            (Json::Object(fields), _) => {
                let mut fields = Vec::from_iter(fields.iter().map(|(name, field)| {
                    format!("{}:{}", self.text(name), self.value(&pattern[name], field))
                }));
                fields.sort();
                format!("{{{}}}", fields.join(","))
            }
            (Json::String(_) | Json::Number(_), Some(None)) => MASK.to_owned(),
            (Json::String(text), _) => format!("{:?}", self.text(text)),
            // Zero and negative numbers are codes, such as -1 for a key without a TTL.
            (_, Some(Some((low, high)))) if found.as_i64() > Some(0) => match found.as_i64() {
                Some(number) if number < low => format!("less than {low}"),
                Some(number) if number > high => format!("more than {high}"),
                _ => MASK.to_owned(),
            },
            _ => self.text(&found.to_string()),
        }
    }

    fn text(&self, text: &str) -> String {
        // An HTTP date.
        if text.ends_with(" GMT") {
            return MASK.to_owned();
        }
        let text = self
            .generated
            .iter()
            .rfold(text.to_owned(), |text, (value, name)| {
                text.replace(value, name)
            });
        let is_in_address = |one: char| one.is_ascii_alphanumeric() || ".:-".contains(one);
        let text = replace_runs(&text, is_in_address, is_address_or_time, MASK);
        replace_runs(&text, is_in_word, |word| self.varies(word), MASK)
    }

    fn varies(&self, word: &str) -> bool {
        let is_digit = |one: char| one.is_ascii_digit();
        let is_counter =
            |digits: &str| digits.len().is_multiple_of(COUNTER_DIGITS) && digits.starts_with('0');
        let template = replace_runs(word, is_digit, is_counter, "#");
        let has_time = template
            .split(|one| !is_digit(one))
            .any(|digits| digits.len() >= TIME_DIGITS);
        // A remaining TTL can happen to equal the one that the script set.
        let is_constant = self.constants.contains(template.as_str()) && !word.chars().all(is_digit);
        (has_time || word.len() >= ID_CHARS && !is_camel_case(word)) && !is_constant
    }
}

/// Recognizes error codes and field names. A random ID can consist of letters too, but rarely of capitalized words.
fn is_camel_case(word: &str) -> bool {
    let mut parts = word.split(|one: char| one.is_ascii_uppercase());
    parts.next() == Some("")
        && parts.all(|part| part.len() >= 2 && part.chars().all(|one| one.is_ascii_lowercase()))
}

fn is_in_word(one: char) -> bool {
    one.is_ascii_alphanumeric() || "+/=_-#".contains(one)
}

/// Recognizes texts such as `127.0.0.1:80`, `12:30:00` and `1800000000.25`.
fn is_address_or_time(text: &str) -> bool {
    let has_colon = text
        .as_bytes()
        .windows(3)
        .any(|bytes| matches!(bytes, [b'0'..=b'9', b':', b'0'..=b'9']));
    has_colon || text.find('.') >= Some(TIME_DIGITS) && text.parse::<f64>().is_ok()
}

/// Replaces each longest run of `is_member` characters that `is_replaced` accepts.
fn replace_runs(
    text: &str,
    is_member: impl Fn(char) -> bool,
    is_replaced: impl Fn(&str) -> bool,
    replacement: &str,
) -> String {
    let mut result = String::new();
    for piece in text.split_inclusive(|one| !is_member(one)) {
        let run = piece.trim_end_matches(|one| !is_member(one));
        result += if is_replaced(run) { replacement } else { run };
        result += &piece[run.len()..];
    }
    result
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::super::pattern::{Variables, differences};
    use super::*;

    fn describe(pattern: &Json, found: &Json) -> String {
        let mut normalizer = ResponseNormalizer::new("99999999999999-5", "kq0001");
        normalizer.add_canary("v0.x".to_owned());
        normalizer.describe(&differences(pattern, found, &mut Variables::new()))
    }

    #[test]
    fn masks_what_varies_between_runs() {
        for (text, expected) in [
            ("kq0001-a v0.x", "${k}-a ${canary}"),
            ("http://127.0.0.1:4100/q", "http://*/q"),
            ("id 3f2b8c1e-77aa-4c1d-9e0f-5b6a7c8d9e0f", "id *"),
            ("2027-01-01T20:30:00.5Z 1800000000.25", "* *"),
            ("<Id>QWHTZKAPLMXRBVNCEUDJ</Id>", "<Id>*</Id>"),
            ("Fri, 01 Jan 2027 20:30:00 GMT", "*"),
            ("1800000000000-0 99999999999999-5", "* 99999999999999-5"),
            (
                "ValidationException m0000012",
                "ValidationException m0000012",
            ),
        ] {
            assert_eq!(describe(&json!(0), &json!(text)), format!("{expected:?}"));
        }
    }

    #[test]
    fn distinguishes_only_different_deviations() {
        let long = |end: &str| json!("a ".repeat(500) + end);
        for [pattern, first, same, other] in [
            [json!("?50..90"), json!(7), json!(8), json!(-1)],
            [json!(["?id"]), json!([1, 2]), json!([3, 2]), json!([1, 4])],
            [
                json!(["?unordered"]),
                json!([1, 2]),
                json!([2, 1]),
                json!([1]),
            ],
            [
                json!([0, "?", 0]),
                json!([1, 2, 0]),
                json!([1, 3, 0]),
                json!([1, 2, 1]),
            ],
            [json!(""), long("123456"), long("654321"), long("b")],
        ] {
            assert_eq!(describe(&pattern, &first), describe(&pattern, &same));
            assert_ne!(describe(&pattern, &first), describe(&pattern, &other));
        }
    }
}
