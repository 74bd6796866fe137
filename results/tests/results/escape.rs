//! Passes arbitrary text through each output format, and reads it back with a parser of that format.

use std::time::Duration;

use keyquake_judge::Verdict;
use keyquake_results::escape::{annotation, ci_log, markdown, visible};
use keyquake_results::{Report, junit_of_checks};
use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use pulldown_cmark::{Event, Options, Parser};

use super::{page, support};

/// Space-separated fragments that have a meaning in some format.
const SYNTAX: &str = "<b> </pre> <!-- ]]> &amp; &#0; [a](b) ![a] [^1] [x] [a]: ``` ` ~~~ ** _ a_b \\ | --- 1. 2) #7 \
    @me http://a.example www. :x: ::error:: ##[error] ##vso[ %0A \n \n\n \r \t \0 \x1b[31m \x1b]0; \u{9b} \u{a0} \
    \u{202e} \u{fffe} \u{ffff}";

fn any_text() -> impl Strategy<Value = String> {
    let fragment = prop_oneof![
        4 => prop::sample::select(Vec::from_iter(SYNTAX.split(' '))).prop_map(String::from),
        2 => prop::char::range(' ', '~').prop_map(String::from),
        1 => any::<char>().prop_map(String::from),
        1 => Just(" ".to_owned()),
    ];
    prop::collection::vec(fragment, 1..10).prop_map(|fragments| fragments.concat())
}

/// Returns what a reader should see where the format allows only one line.
fn on_one_line(text: &str) -> String {
    visible(text).replace(['\n', '\t'], " ")
}

/// Returns the structure and the text of a Markdown document.
fn parse_markdown(source: &str) -> (Vec<Event<'static>>, String) {
    let options = Options::ENABLE_TABLES
        | Options::ENABLE_STRIKETHROUGH
        | Options::ENABLE_TASKLISTS
        | Options::ENABLE_FOOTNOTES
        | Options::ENABLE_MATH;
    let (mut structure, mut text) = (Vec::new(), String::new());
    for event in Parser::new_ext(source, options) {
        match event {
            Event::Text(part) | Event::Code(part) => text.push_str(&part),
            other => structure.push(other.into_static()),
        }
    }
    (structure, text)
}

/// Builds the report of a run that has `text` in each of its descriptive fields.
fn report(text: &str) -> Report {
    let findings = vec![support::finding(text, vec![], text)];
    let invariant = support::invariant(text, Verdict::Violated, text, findings);
    let judgement = support::judgement(Verdict::Violated, vec![invariant]);
    let mut run = support::run_info(1);
    run.system = text.to_owned();
    run.command = text.to_owned();
    run.variant = Some(text.to_owned());
    run.ended_early = Some(text.to_owned());
    Report::build(&run, text, std::iter::empty(), &judgement)
}

fn cases(cases: u32) -> ProptestConfig {
    ProptestConfig {
        cases,
        rng_seed: RngSeed::Fixed(1),
        failure_persistence: None,
        ..ProptestConfig::default()
    }
}

proptest! {
    #![proptest_config(cases(2000))]

    #[test]
    fn inline_markdown_is_text(text in any_text()) {
        let line = on_one_line(&text);
        prop_assume!(!line.trim().is_empty());
        let escaped = markdown::inline(&text);
        prop_assert_eq!(markdown::unescaped(&escaped), line.trim());
        for template in ["X", "# X", "- X", "**a: X**", "**a:** X, X", "| a | b |\n|---|---|\n| X | X |"] {
            let (structure, shown) = parse_markdown(template);
            let expected = (structure, shown.replace('X', line.trim()));
            prop_assert_eq!(parse_markdown(&template.replace('X', &escaped)), expected);
        }
    }

    #[test]
    fn code_block_is_text(text in any_text()) {
        let expected = (parse_markdown("```text\n```").0, format!("{}\n", visible(&text)));
        prop_assert_eq!(parse_markdown(&markdown::code_block("text", &text)), expected);
    }

    #[test]
    fn terminal_output_is_text(text in any_text()) {
        let printed = |text: &str| ci_log(&visible(text)).into_owned();
        let shown = printed(&text);
        prop_assert_eq!(&anstream::adapter::strip_str(&shown).to_string(), &shown);
        prop_assert!(!shown.contains('\r') && !shown.contains("##[") && !shown.contains("##vso["));
        prop_assert!(!shown.lines().any(|line| line.trim_start().starts_with("::error::")));
        let json = printed(&serde_json::to_string(&text).unwrap());
        prop_assert_eq!(serde_json::from_str::<String>(&json).unwrap(), text);
    }

    #[test]
    fn annotation_is_one_command(text in any_text()) {
        let line = annotation(&text, &text);
        let command = line.strip_prefix("::error title=").unwrap().strip_suffix('\n').unwrap();
        let (title, message) = command.split_once("::").unwrap();
        prop_assert!(!command.contains(['\r', '\n']) && !title.contains(','));
        for part in [title, message] {
            prop_assert_eq!(percent_encoding::percent_decode_str(part).decode_utf8().unwrap(), visible(&text));
        }
    }
}

proptest! {
    #![proptest_config(cases(100))]

    #[test]
    fn junit_is_text(text in any_text()) {
        let check = (text.as_str(), Some((Verdict::Violated, text.as_str())), Duration::ZERO);
        for xml in [report(&text).junit, junit_of_checks("gate", [check].into_iter())] {
            let document = roxmltree::Document::parse(&xml).unwrap();
            for (tag, attribute) in [("testcase", "name"), ("failure", "message")] {
                let elements = document.descendants().filter(|node| node.has_tag_name(tag));
                let values = Vec::from_iter(elements.filter_map(|node| node.attribute(attribute)));
                prop_assert_eq!(values, [visible(&text).replace('\t', " ")]);
            }
        }
    }

    #[test]
    fn html_is_text(text in any_text()) {
        let text = format!("start {text} end");
        prop_assert!(page::checked(&report(&text).html).contains(&*visible(&text)));
    }
}

#[test]
fn escapes_only_unprintable_characters() {
    for (text, shown) in [
        ("plain, ünicode\tand\nlines", "plain, ünicode\tand\nlines"),
        ("\u{1b}[2Jgone", "\\u001b[2Jgone"),
        ("\u{9b}31m \u{7f}", "\\u009b31m \\u007f"),
        ("90 %\rdone\r\n", "90 %\\u000ddone\n"),
        ("\u{202e}\u{fffe}\u{1ffff}", "\\u202e\\ufffe\\ud83f\\udfff"),
    ] {
        assert_eq!(visible(text), shown);
    }
}

#[test]
fn markdown_keeps_ordinary_text_readable() {
    let text = "1.5 s: raft_log.go:12 (n1 -> n2), [1 2], F-3k9q at 12:00:01, \"50 %\"!";
    assert_eq!(markdown::inline(text), text);
}

#[test]
fn markdown_quotes_what_github_would_link() {
    for word in [
        "http://a.example/b",
        "www.a.example",
        "me@a.example",
        "@me",
        "#12",
        ":x:",
    ] {
        assert_eq!(
            markdown::inline(&format!("see ({word})")),
            format!("see (`{word}`)")
        );
    }
}
