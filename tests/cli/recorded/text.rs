//! Extracts the human-readable text from keyquake's JSON output and HTML pages.

use std::fs;
use std::path::Path;

use html5gum::{DefaultEmitter, Token, Tokenizer};
use serde_json::Value;

use super::json::{items, string};

/// The maximum number of occurrences to include per anomaly. Further ones repeat the same sentence with different
/// numbers, which the `.facts.txt` snapshots already cover.
const OCCURRENCES_PER_ANOMALY: usize = 3;

/// Elements that do not start a new line.
const INLINE: &[&str] = &[
    "a", "b", "code", "dd", "em", "i", "mark", "option", "small", "span", "strong", "td", "text",
    "th", "time", "tspan",
];

/// Returns the messages in the output of `check --json` and `findings --json`.
pub fn of_verdict(verdict: &Value, findings: &Value) -> String {
    let mut out = String::from("# Invariants\n");
    for invariant in items(&verdict["invariants"]) {
        out += &format!(
            "{}: {}\n",
            string(&invariant["id"]),
            string(&invariant["reason"])
        );
        let occurrences = items(&invariant["findings"]);
        for (index, occurrence) in occurrences.iter().enumerate() {
            let earlier = occurrences[..index]
                .iter()
                .filter(|other| other["anomaly"] == occurrence["anomaly"]);
            if earlier.count() < OCCURRENCES_PER_ANOMALY {
                out += &messages(&occurrence["anomaly"], occurrence);
            }
        }
    }
    out += "\n# Causes\n";
    for cause in items(&verdict["causes"]) {
        out += &messages(&cause["anomaly"], cause);
    }
    out += "\n# Findings\n";
    for finding in items(findings) {
        out += &messages(&finding["id"], &finding["sighting"]);
    }
    out
}

fn messages(label: &Value, value: &Value) -> String {
    let mut out = format!("  {}: {}\n", string(label), string(&value["explanation"]));
    for name in ["about", "mechanism", "said"] {
        if let Some(text) = value[name].as_str() {
            out += &format!("    {name}: {text}\n");
        }
    }
    out
}

/// Returns the text of an HTML file, with one line per block or table row. Includes the labels and tooltips of diagrams.
pub fn of_page(path: &Path) -> String {
    let html =
        fs::read_to_string(path).unwrap_or_else(|error| panic!("{}: {error}", path.display()));
    // The timeline for narrow screens repeats the wide one.
    let html = match html.split_once("<div class=\"when-narrow\"") {
        Some((before, rest)) => [before, rest.split_once("</svg>").expect("a chart").1].concat(),
        None => html,
    };
    let mut emitter = DefaultEmitter::default();
    // Tokenize scripts as raw text. Otherwise `<` in a script would start a tag.
    emitter.naively_switch_states(true);
    let mut text = String::new();
    let mut is_hidden = false;
    for Ok(token) in Tokenizer::new_with_emitter(html.as_str(), emitter) {
        match token {
            Token::StartTag(tag) => {
                is_hidden = matches!(tag.name.as_slice(), b"noscript" | b"script" | b"style");
                text.push(separator(&tag.name));
            }
            Token::EndTag(tag) => {
                is_hidden = false;
                text.push(separator(&tag.name));
            }
            Token::String(string) if !is_hidden => text += &String::from_utf8_lossy(&string),
            _ => {}
        }
    }
    text.lines()
        .map(|line| line.split_whitespace().collect::<Vec<_>>().join(" "))
        .filter(|line| !line.is_empty())
        .map(|line| line + "\n")
        .collect()
}

fn separator(element: &[u8]) -> char {
    if INLINE.iter().any(|name| name.as_bytes() == element) {
        ' '
    } else {
        '\n'
    }
}
