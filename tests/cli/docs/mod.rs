//! The manual is true: its links, options and generated tables match the program.

mod commands;
mod reasons;
mod tables;

use std::path::{Path, PathBuf};

use keyquake_test_support::manual::pages;
use keyquake_test_support::root;

/// The part of a link that leads to a heading, as GitHub makes it.
fn anchor(heading: &str) -> String {
    let text = heading.trim_start_matches('#').trim().to_lowercase();
    let is_kept = |letter: &char| letter.is_alphanumeric() || " -_".contains(*letter);
    text.chars()
        .filter(is_kept)
        .collect::<String>()
        .replace(' ', "-")
}

#[test]
fn links_lead_to_headings() {
    let pages = pages();
    let mut dead = Vec::new();
    for (path, text) in &pages {
        let links = text
            .split("](")
            .skip(1)
            .filter_map(|rest| rest.split(')').next());
        for (file, wanted) in links.filter_map(|link| link.split_once('#')) {
            // Pages have different names, so the file name in the link identifies the page.
            let name = Path::new(file).file_name().or(path.file_name());
            let is_meant = |(other, _): &&(PathBuf, String)| {
                other.file_name() == name && (!file.is_empty() || other == path)
            };
            let heads = pages
                .iter()
                .filter(is_meant)
                .flat_map(|(_, text)| text.lines());
            let mut heads = heads.filter(|line| line.starts_with('#'));
            if !heads.any(|line| anchor(line) == wanted) {
                dead.push(format!("{}: {file}#{wanted}", path.display()));
            }
        }
    }
    assert!(dead.is_empty(), "no such heading:\n{}", dead.join("\n"));
}
