//! Renders every Markdown page with a CommonMark parser, and checks its headings, links and length.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use pulldown_cmark::{Event, Options, Parser, Tag, TagEnd};

use super::{assert_none, files, root};

/// The limit for `docs` and the pages at the top of the repository, as `wc -w` counts them.
const MANUAL_WORDS_MAX: usize = 35_000;

/// What a reader sees of a page's structure.
#[derive(Default)]
struct Rendered {
    /// The anchor that GitHub generates for each heading, by the heading's byte offset.
    anchors: BTreeMap<usize, String>,
    links: Vec<String>,
}

fn render(text: &str) -> Rendered {
    let mut page = Rendered::default();
    let mut heading = None;
    for (event, range) in Parser::new_ext(text, Options::ENABLE_TABLES).into_offset_iter() {
        match event {
            Event::Start(Tag::Heading { .. }) => heading = Some(range.start),
            Event::End(TagEnd::Heading(_)) => heading = None,
            Event::Start(Tag::Link { dest_url, .. } | Tag::Image { dest_url, .. }) => {
                page.links.push(dest_url.to_string());
            }
            Event::Text(part) | Event::Code(part) if let Some(start) = heading => {
                let mut part = part.to_lowercase().replace(' ', "-");
                part.retain(|ch| ch.is_alphanumeric() || "-_".contains(ch));
                page.anchors.entry(start).or_default().push_str(&part);
            }
            _ => {}
        }
    }
    page
}

/// Returns the lines that are written as headings, but not rendered as such. Below the title, a single `#` starts a
/// comment in a code block.
fn lost_headings(text: &str) -> Vec<&str> {
    let anchors = render(text).anchors;
    let mut lost = Vec::new();
    let mut start = 0;
    for line in text.split_inclusive('\n') {
        if (start == 0 || line.starts_with("##")) && !anchors.contains_key(&start) {
            lost.push(line.trim_end());
        }
        start += line.len();
    }
    lost
}

#[test]
fn no_heading_is_lost_in_a_code_block() {
    let mut complaints = Vec::new();
    for (path, text) in files(&[".md"]) {
        let lost = lost_headings(&text).into_iter();
        complaints.extend(lost.map(|line| format!("{}: `{line}` is no heading", path.display())));
    }
    assert_none(complaints);
}

#[test]
fn a_nested_fence_loses_the_next_heading() {
    let page = |fence: &str| format!("# A\n\n{fence}\n```text\nlog\n```\n{fence}\n\n## B\n");
    assert_eq!(lost_headings(&page("```")), ["## B"]);
    assert!(lost_headings(&page("````")).is_empty());
}

#[test]
fn links_and_their_anchors_resolve() {
    let absolute = |path: &Path| root().join(path).canonicalize().ok();
    let pages: BTreeMap<PathBuf, Rendered> = files(&[".md"])
        .iter()
        .map(|(path, text)| (absolute(path).expect("a page"), render(text)))
        .collect();
    let mut complaints = Vec::new();
    for (path, page) in &pages {
        for link in page.links.iter().filter(|link| !link.contains("://")) {
            let (file, anchor) = link.split_once('#').unwrap_or((link, ""));
            let target = match file {
                "" => Some(path.clone()),
                file => absolute(&path.with_file_name(file)),
            };
            let has_anchor = |page: &Rendered| page.anchors.values().any(|one| one == anchor);
            let resolves = target.is_some_and(|target| {
                anchor.is_empty() || pages.get(&target).is_some_and(has_anchor)
            });
            if !resolves {
                complaints.push(format!("{}: dead link {link}", path.display()));
            }
        }
    }
    assert_none(complaints);
}

#[test]
fn the_manual_stays_short() {
    let words: usize = files(&[".md"])
        .iter()
        .filter(|(path, _)| path.starts_with("docs") || path.iter().count() == 1)
        .map(|(_, text)| text.split_whitespace().count())
        .sum();
    assert!(
        words <= MANUAL_WORDS_MAX,
        "the manual has {words} words; move details next to the code"
    );
}
