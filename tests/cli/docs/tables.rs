//! Tables of the manual that come from the program: options, calls, invariants, bugs. They stand
//! between two marks. `scripts/tables.sh` writes them anew.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use keyquake_workloads::Workload;
use serde_json::Value;

use super::{pages, root};
use keyquake_test_support::{CommandOutput, Scene};

/// Commands that repeat a finding. The options of all of them have a table of their own.
const REPEATING: [&str; 3] = ["replay", "shrink", "bisect"];
const COMMON_TITLE: &str = "replay, shrink and bisect";
const MARK: &str = ": written by scripts/tables.sh -->\n";

#[test]
fn tables_are_those_of_the_program() {
    let mut count = 0;
    let mut outdated = Vec::new();
    for (path, text) in pages() {
        let mut page = String::new();
        let mut rest = text.as_str();
        while let Some((before, after)) = rest.split_once(MARK) {
            let (_, name) = before.rsplit_once("<!-- ").expect("a mark has a beginning");
            let end = format!("<!-- end of {name} -->");
            let at = after
                .find(&end)
                .unwrap_or_else(|| panic!("{}: no {end}", path.display()));
            page += &format!("{before}{MARK}\n{}\n", table(name));
            rest = &after[at..];
            count += 1;
        }
        page += rest;
        if page != text {
            outdated.push(path.display().to_string());
            if std::env::var_os("KEYQUAKE_WRITE_TABLES").is_some() {
                std::fs::write(root().join(&path), page).expect("the page can be written");
            }
        }
    }
    assert!(count >= 9, "{count} tables are marked");
    let is_written = std::env::var_os("KEYQUAKE_WRITE_TABLES").is_some();
    assert!(
        outdated.is_empty() || is_written,
        "the program says something else than {}; run scripts/tables.sh",
        outdated.join(", ")
    );
}

/// The table of that name, as Markdown.
fn table(name: &str) -> String {
    match name.split_once(" of ") {
        Some(("options", COMMON_TITLE)) => markdown(&["option", "means"], common_options()),
        Some(("options", command)) => {
            let mut rows = options(command);
            if REPEATING.contains(&command) {
                let common = common_options();
                rows.retain(|row| !common.contains(row));
            }
            markdown(&["option", "means"], rows)
        }
        Some(("flags", command)) => {
            let mut rows = options(command);
            rows.retain(|row| !row[1].starts_with("Accepted, without effect"));
            markdown(&["flag", "means"], rows)
        }
        Some(("calls", command)) => markdown(&["call", "does"], calls(command)),
        _ => catalogue(name),
    }
}

/// The entries of `keyquake NAME --json`.
fn listed(name: &str) -> Vec<Value> {
    serde_json::from_str(&said(&[name, "--json"])).expect("a list")
}

fn catalogue(name: &str) -> String {
    let text = |entry: &Value, field: &str| entry[field].as_str().expect("a text").to_owned();
    let entries = listed(name);
    let entries = entries.iter();
    match name {
        "invariants" => {
            let row = |one| vec![format!("`{}`", text(one, "id")), text(one, "meaning")];
            markdown(&["id", "holds when"], entries.map(row).collect())
        }
        "bugs" => {
            let plans = plans_of_bugs();
            let row = |one| {
                let name = text(one, "name");
                let plans = plans.get(&name).cloned().unwrap_or_default();
                vec![
                    format!("`{name}`"),
                    text(one, "does"),
                    text(one, "breaks"),
                    plans,
                ]
            };
            let heads = ["bug", "what the store does wrong", "breaks", "plan"];
            markdown(&heads, entries.map(row).collect())
        }
        _ => panic!("there is no table `{name}`"),
    }
}

/// Links to the plans that show each bug, from `docs/matrix.toml`.
fn plans_of_bugs() -> BTreeMap<String, String> {
    let text = std::fs::read_to_string(root().join("docs/matrix.toml")).expect("the table");
    let table: toml::Table = text.parse().expect("TOML");
    let bugs = table["bugs"].as_table().expect("bugs");
    let links = |entry: &toml::Value| {
        let plans = entry.get("plans").and_then(toml::Value::as_array);
        let paths = plans.into_iter().flatten().filter_map(toml::Value::as_str);
        let link = |path: &str| {
            let name = Path::new(path).file_stem().unwrap_or_default();
            format!("[{}]({path})", name.display())
        };
        paths.map(link).collect::<Vec<_>>().join(", ")
    };
    bugs.iter()
        .map(|(bug, entry)| (bug.clone(), links(entry)))
        .collect()
}

/// The page has its own short words for them; `keyquake faults` prints all of it.
#[test]
fn every_fault_and_step_has_a_row() {
    let page = std::fs::read_to_string(root().join("docs/faults.md")).expect("the page");
    let entries = listed("faults");
    let names = entries.iter().filter_map(|entry| entry["name"].as_str());
    let missing: Vec<_> = names
        .filter(|name| !page.contains(&format!("\n| `{name}` |")))
        .collect();
    assert!(
        missing.is_empty(),
        "docs/faults.md has no row for {missing:?}"
    );
}

/// That table of workloads is written by hand.
#[test]
fn every_workload_has_a_row() {
    let page = std::fs::read_to_string(root().join("docs/command-line.md")).expect("the page");
    let mut names = Workload::names();
    names.retain(|name| !page.contains(&format!("\n| `{name}` |")));
    assert!(
        names.is_empty(),
        "docs/command-line.md has no row for {names:?}"
    );
}

/// Invariants called SELF-… are about the suite, and no store breaks them.
#[test]
fn every_invariant_of_a_store_has_a_seeded_bug() {
    let texts = |list: &str, field: &str| {
        let entries = listed(list).into_iter();
        let texts = entries.map(|entry| entry[field].as_str().expect("a text").to_owned());
        texts.collect::<BTreeSet<_>>()
    };
    let mut invariants = texts("invariants", "id");
    invariants.retain(|id| !id.starts_with("SELF-"));
    assert_eq!(invariants, texts("bugs", "breaks"));
}

/// The options that all repeating commands have.
fn common_options() -> Vec<Vec<String>> {
    let [first, others @ ..] = REPEATING.map(options);
    let is_common = |row: &Vec<String>| others.iter().all(|rows| rows.contains(row));
    first.into_iter().filter(is_common).collect()
}

/// The options in a command's help, without `--results` and `--json`, which most commands have.
fn options(command: &str) -> Vec<Vec<String>> {
    let help = said(&[command, "-h"]);
    let (_, listed) = help.split_once("Options:\n").expect("it has options");
    let mut rows: Vec<Vec<String>> = Vec::new();
    for line in listed.lines().map(str::trim) {
        let (option, means) = if line.starts_with("--") {
            line.split_once("  ").unwrap_or((line, ""))
        } else {
            // Clap puts the help of a long option on the next line.
            if let Some(row) = rows.last_mut().filter(|row| row[1].is_empty()) {
                row[1] = in_words(line);
            }
            continue;
        };
        let option = option.split("[=").next().unwrap_or_default();
        rows.push(vec![
            format!("`{}`", option.replace(['<', '>'], "")),
            in_words(means.trim()),
        ]);
    }
    let is_own = |row: &Vec<String>| !["`--results DIR`", "`--json`"].contains(&row[0].as_str());
    rows.retain(is_own);
    rows
}

/// Rewrites clap's brackets, such as `[default: 3]`.
fn in_words(help: &str) -> String {
    help.replace(" [default: \"\"]", "")
        .replace(" [default: false]", "")
        .replace("] [possible values: ", "; one of ")
        .replace("[possible values: ", "(one of ")
        .replace("[default: ", "(default: ")
        .replace(']', ")")
}

/// The subcommands of a command, with their required arguments.
fn calls(command: &str) -> Vec<Vec<String>> {
    let help = said(&[command, "-h"]);
    let (_, listed) = help.split_once("Commands:\n").expect("it has calls");
    let (listed, _) = listed.split_once("\n\n").expect("options come after them");
    let row = |line: &str| {
        let (call, _) = line.trim().split_once("  ").expect("a call and its help");
        let words: &[&str] = match call {
            "help" => return None,
            "kek" => &[command, "kek", "new", "-h"],
            _ => &[command, call, "-h"],
        };
        let help = said(words);
        let (does, usage) = help.split_once("\n\nUsage: keyquake ").expect("its usage");
        let usage = usage
            .lines()
            .next()
            .expect("a line")
            .replace("[OPTIONS] ", "");
        let usage = usage.replace(" [OPTIONS]", "").replace(['<', '>'], "");
        let usage = usage.trim_start_matches(command).trim().to_owned();
        Some(vec![format!("`{usage}`"), does.to_owned()])
    };
    listed.lines().filter_map(row).collect()
}

fn said(words: &[&str]) -> String {
    let said = Scene::new()
        .keyquake(words)
        .output()
        .expect("keyquake starts");
    let said = CommandOutput::of(said);
    assert_eq!(said.code, 0, "{words:?}: {}", said.stderr);
    said.stdout
}

fn markdown(heads: &[&str], rows: Vec<Vec<String>>) -> String {
    let line = |cells: Vec<String>| format!("| {} |\n", cells.join(" | "));
    let mut table = line(heads.iter().map(|&head| head.to_owned()).collect());
    table += &format!("|{}\n", "---|".repeat(heads.len()));
    for row in rows {
        table += &line(row.iter().map(|cell| cell.replace('|', "\\|")).collect());
    }
    table
}
