//! Checks that the commands in the manual exist. The `live-plans` target runs them.

use std::collections::BTreeMap;
use std::path::Path;

use keyquake_test_support::Scene;
use keyquake_test_support::manual::{NOT_RUN, blocks, commands};

use super::{pages, root};

#[test]
fn skipped_commands_appear_in_the_manual() {
    let pages = pages();
    let shown: Vec<_> = pages.iter().flat_map(|(_, text)| commands(text)).collect();
    for (text, _) in NOT_RUN {
        let is_shown = shown.iter().any(|command| command.text == *text);
        assert!(is_shown, "no page shows `{text}`");
    }
    assert!(shown.len() >= 40, "{} commands are shown", shown.len());
}

/// Checks the options of every command in the manual, including commands in inline code, comments and example files.
#[test]
fn documented_options_exist() {
    let scene = Scene::new();
    let mut helps = BTreeMap::new();
    let mut unknown = Vec::new();
    for (path, text) in pages() {
        for command in mentioned(&text) {
            let args: Vec<_> = command.split_whitespace().collect();
            let has_calls = ["admin", "findings"].contains(&args[0]);
            let is_call = has_calls && args.len() > 1 && !args[1].starts_with('-');
            let called = &args[..if is_call { 2 } else { 1 }];
            let help = helps.entry(called.join(" ")).or_insert_with(|| {
                let output = scene.run(&[called, &["--help"]].concat());
                (output.code == 0).then_some(output.stdout)
            });
            let is_known = |option: &&&str| {
                let name = option.split('=').next().unwrap_or_default();
                let ends = |rest: &str| {
                    !rest.starts_with(|next: char| next.is_alphanumeric() || next == '-')
                };
                let help = help.as_deref().unwrap_or_default();
                help.split(name).skip(1).any(ends)
            };
            let wrong = args.iter().filter(|arg| arg.starts_with("--"));
            if help.is_none() || !wrong.clone().all(|option| is_known(&option)) {
                unknown.push(format!("{}: keyquake {command}", path.display()));
            }
        }
    }
    assert!(unknown.is_empty(), "{}", unknown.join("\n"));
}

/// Returns the arguments after each `keyquake` in the code blocks and inline code of a page.
fn mentioned(page: &str) -> Vec<String> {
    let mut code = commands(page)
        .into_iter()
        .map(|shown| shown.text)
        .collect::<Vec<_>>();
    for block in blocks(page).iter().filter(|block| block.language != "sh") {
        code.extend(block.lines.iter().map(|&line| line.to_owned()));
    }
    let mut is_open = false;
    for line in page.lines() {
        is_open ^= line.starts_with("```");
        if !is_open {
            code.extend(line.split('`').skip(1).step_by(2).map(str::to_owned));
        }
    }
    let mut found = Vec::new();
    for line in code.iter().flat_map(|text| text.lines()) {
        for called in line.split("keyquake ").skip(1) {
            let ends = [" >", " 2>", " |", " &", "\"", ")", ";"];
            let end = ends.iter().filter_map(|end| called.find(end)).min();
            let called = called[..end.unwrap_or(called.len())].trim();
            let name = called.split(' ').next().unwrap_or_default();
            if !name.is_empty() && name.chars().all(|ch| ch.is_ascii_lowercase()) {
                found.push(called.to_owned());
            }
        }
    }
    found
}

/// The plans in `docs/plans/track-record` need builds of real stores, which the tests don't have. A plan is therefore
/// considered valid if its only error is the missing binary.
#[test]
fn track_record_plans_are_valid() {
    let dir = root().join("docs/plans/track-record");
    for entry in std::fs::read_dir(dir).expect("the plans") {
        let path = entry.expect("an entry").path();
        let output = Scene::new().run(&["run", "--plan", path.to_str().expect("UTF-8")]);
        assert_eq!(output.code, 2);
        assert!(
            ["pass --binary PATH", "add --binary "]
                .iter()
                .any(|hint| output.stderr.contains(hint)),
            "{}",
            output.stderr
        );
        assert!(
            is_named(&path),
            "docs/track-record.md does not link to {}",
            path.display()
        );
    }
}

fn is_named(plan: &Path) -> bool {
    let page = std::fs::read_to_string(root().join("docs/track-record.md")).expect("the page");
    let name = plan
        .file_name()
        .and_then(|name| name.to_str())
        .expect("UTF-8");
    page.contains(&format!("(plans/track-record/{name})"))
}
