//! Checks the tables of the manual that are generated from the binary: options, subcommands and invariants.
//! Each table is enclosed in two marker comments, and `scripts/tables.sh` regenerates them.

use std::collections::{BTreeMap, BTreeSet};

use keyquake_workloads::Workload;
use serde_json::Value;

use super::{anchor, root};
use keyquake_test_support::manual::check_generated;
use keyquake_test_support::{CommandOutput, Scene};

/// The commands that reproduce a finding. Their common options are listed in a separate table.
const REPEATING: [&str; 3] = ["replay", "shrink", "bisect"];
const COMMON_TITLE: &str = "replay, shrink and bisect";

/// The indentation of a long option in clap's help. Lines that continue a description are indented further.
const OPTION_INDENT: usize = 6;

/// The cells of a table row.
type Row = Vec<String>;

/// The options already described by earlier tables on a page, each with a link to the section that contains its table.
type ListedOptions = BTreeMap<Row, String>;

#[test]
fn generated_tables_are_up_to_date() {
    let mut by_page = BTreeMap::new();
    let mut count = 0;
    check_generated("written", |path, before, name| {
        count += 1;
        let heading = before.lines().rfind(|line| line.starts_with("##"));
        let section = anchor(heading.unwrap_or_default());
        table(name, &section, by_page.entry(path.to_owned()).or_default())
    });
    assert!(count >= 9, "{count} tables are marked");
}

/// Returns the table with this name as Markdown. `section` is the anchor of the heading above it.
fn table(name: &str, section: &str, listed_options: &mut ListedOptions) -> String {
    match name.split_once(" of ") {
        Some(("options", title)) => {
            let link = format!("[{title}](#{section})");
            options_table(own_options(title), &link, listed_options)
        }
        Some(("flags", command)) => {
            let mut rows = options(command);
            rows.retain(|row| !row[1].starts_with("Accepted but ignored"));
            markdown(&["Flag", "Description"], rows)
        }
        Some(("calls", command)) => markdown(&["Command", "Description"], calls(command)),
        _ if name == "invariants" => invariants(),
        _ => panic!("there is no table `{name}`"),
    }
}

/// Returns the options that belong in the table with this title.
fn own_options(title: &str) -> Vec<Row> {
    if title == COMMON_TITLE {
        return common_options();
    }
    let mut rows = options(title);
    if REPEATING.contains(&title) {
        let common = common_options();
        rows.retain(|row| !common.contains(row));
    }
    rows
}

/// Renders a table of options. If an earlier table describes an option with the same text, the option is replaced by a
/// link to that table. The other options are added to `listed_options` with `link`.
fn options_table(rows: Vec<Row>, link: &str, listed_options: &mut ListedOptions) -> String {
    let mut new_rows = Vec::new();
    let mut shared: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for row in rows {
        if let Some(earlier) = listed_options.get(&row) {
            let names = shared.entry(earlier.clone()).or_default();
            names.push(row[0].clone());
        } else {
            listed_options.insert(row.clone(), link.to_owned());
            new_rows.push(row);
        }
    }
    let mut parts = Vec::new();
    if !new_rows.is_empty() {
        parts.push(markdown(&["Option", "Description"], new_rows));
    }
    for (earlier, names) in shared {
        parts.push(format!("Shared with {earlier}: {}.\n", names.join(", ")));
    }
    parts.join("\n")
}

#[test]
fn shared_options_are_described_once() {
    let row = |option: &str, help: &str| vec![option.to_owned(), help.to_owned()];
    let mut listed_options = ListedOptions::new();
    let first = vec![row("--a", "same"), row("--b", "one")];
    options_table(first, "first", &mut listed_options);
    let second = vec![row("--a", "same"), row("--b", "another")];
    assert_eq!(
        options_table(second, "second", &mut listed_options),
        "| Option | Description |\n|---|---|\n| --b | another |\n\nShared with first: --a.\n"
    );
}

/// Returns the entries of `keyquake NAME --json`.
fn listed(name: &str) -> Vec<Value> {
    serde_json::from_str(&stdout_of(&[name, "--json"])).expect("a list")
}

fn invariants() -> String {
    let row = |one: &Value| {
        let text = |field: &str| one[field].as_str().expect("a text").to_owned();
        let id = text("id");
        let name = keyquake_invariants::name(&id).expect("a known invariant");
        vec![format!("`{id}`"), name.to_owned(), text("meaning")]
    };
    let rows = Vec::from_iter(listed("invariants").iter().map(row));
    markdown(&["ID", "Name", "Holds if"], rows)
}

/// The manual defines what is compatible, so it must name every option. `node` has the flags of another store.
#[test]
fn every_option_is_documented() {
    let page = std::fs::read_to_string(root().join("docs/command-line.md")).expect("the page");
    let words = |text: &str| {
        let words = text.split(|ch: char| !ch.is_ascii_alphanumeric() && ch != '-');
        BTreeSet::from_iter(words.map(str::to_owned))
    };
    let documented = words(&format!("{page} --help"));
    let (mut pending, mut missing, mut count) = (vec![Vec::new()], Vec::new(), 0);
    while let Some(command) = pending.pop() {
        let args = Vec::from_iter(command.iter().map(String::as_str).chain(["-h"]));
        let help = stdout_of(&args);
        let (commands, _) = help.split_once("Options:\n").expect("a list of options");
        let names = commands.lines().filter_map(|line| {
            let (name, _) = line.strip_prefix("  ")?.split_once("  ")?;
            let is_name = name.starts_with(|ch: char| ch.is_ascii_lowercase());
            (is_name && !["help", "node"].contains(&name)).then_some(name)
        });
        pending.extend(names.map(|name| [command.clone(), vec![name.to_owned()]].concat()));
        for row in parse_options(&help) {
            count += 1;
            let options = words(&row[0])
                .into_iter()
                .filter(|word| word.starts_with("--"));
            let unknown = options.filter(|option| !documented.contains(option));
            missing.extend(unknown.map(|option| format!("{} {option}", command.join(" "))));
        }
    }
    assert!(count > 200, "the help has {count} options");
    assert!(missing.is_empty(), "docs/command-line.md omits {missing:?}");
}

/// The manual's tables of faults and operator steps are not generated, because the descriptions in `keyquake faults`
/// are too long for a table.
#[test]
fn every_fault_and_step_has_a_row() {
    let mut missing = Vec::new();
    for entry in listed("faults") {
        let name = entry["name"].as_str().expect("a name");
        let path = if entry["step"] == true {
            "docs/operator-steps.md"
        } else {
            "docs/faults.md"
        };
        let page = std::fs::read_to_string(root().join(path)).expect(path);
        if !page.contains(&format!("\n| `{name}` |")) {
            missing.push(format!("{path} has no row for `{name}`"));
        }
    }
    assert!(missing.is_empty(), "{}", missing.join("\n"));
}

/// The table of workloads is written by hand.
#[test]
fn every_workload_has_a_row() {
    let page = std::fs::read_to_string(root().join("docs/plans.md")).expect("the page");
    let mut names = Workload::names();
    names.retain(|name| !page.contains(&format!("\n| `{name}` |")));
    assert!(names.is_empty(), "docs/plans.md has no row for {names:?}");
}

/// The `SELF-` invariants check keyquake itself, so no store can violate them. REV and WATCH apply only to the etcd and
/// NATS protocols, which the reference store does not implement. Their anomalies are injected by the checker's own
/// tests instead.
#[test]
fn every_invariant_of_a_store_has_a_seeded_bug() {
    let texts = |list: &str, field: &str| {
        let entries = listed(list).into_iter();
        let texts = entries.map(|entry| entry[field].as_str().expect("a text").to_owned());
        texts.collect::<BTreeSet<_>>()
    };
    let mut invariants = texts("invariants", "id");
    invariants.retain(|id| !id.starts_with("SELF-") && !["REV", "WATCH"].contains(&id.as_str()));
    assert_eq!(invariants, texts("bugs", "breaks"));
}

/// Returns the options common to all commands in [`REPEATING`].
fn common_options() -> Vec<Row> {
    let [first, others @ ..] = REPEATING.map(options);
    let is_common = |row: &Row| others.iter().all(|rows| rows.contains(row));
    first.into_iter().filter(is_common).collect()
}

/// Returns the options in a command's help, except for those that almost all commands have.
fn options(command: &str) -> Vec<Row> {
    let mut rows = parse_options(&stdout_of(&[command, "-h"]));
    let ubiquitous = ["`--results DIR`", "`--json`", "`-h, --help`"];
    rows.retain(|row| !ubiquitous.contains(&row[0].as_str()));
    rows
}

/// Parses the `Options:` section of clap's help.
fn parse_options(help: &str) -> Vec<Row> {
    let (_, section) = help.split_once("Options:\n").expect("a list of options");
    let mut entries: Vec<(&str, String)> = Vec::new();
    for line in section.lines().filter(|line| !line.trim().is_empty()) {
        let text = line.trim();
        let indent = line.len() - line.trim_start().len();
        if indent == 0 {
            break;
        }
        if indent <= OPTION_INDENT {
            let (option, description) = text.split_once("  ").unwrap_or((text, ""));
            entries.push((option, description.to_owned()));
        } else {
            // Clap moves the description of a long option to the next line, and wraps the help of `keyquake node`.
            let (_, description) = entries.last_mut().expect("an option comes first");
            description.push(' ');
            description.push_str(text);
        }
    }
    let mut rows = Vec::new();
    for (option, description) in entries {
        let option = option.split("[=").next().unwrap_or_default();
        rows.push(vec![
            format!("`{}`", option.replace(['<', '>'], "")),
            rewrite_annotations(description.trim()),
        ]);
    }
    rows
}

#[test]
fn wrapped_descriptions_are_not_cut_off() {
    let lines = [
        "Options:",
        "      --groups <GROUPS>",
        "          Overrides [cluster] and",
        "          --address [default:",
        "          none]",
        "      --port <N>  The port [default: \"\"]",
        "",
        "Exit codes: 0 success",
    ];
    assert_eq!(
        parse_options(&lines.join("\n")),
        [
            [
                "`--groups GROUPS`",
                "Overrides [cluster] and --address (default: none)"
            ],
            ["`--port N`", "The port"],
        ]
    );
}

/// Rewrites the annotations that clap appends to a description, such as `[default: 3]`, and keeps other brackets.
fn rewrite_annotations(help: &str) -> String {
    let start = [" [default: ", " [possible values: "]
        .into_iter()
        .filter_map(|annotation| help.find(annotation))
        .min();
    let (description, annotations) = help.split_at(start.unwrap_or(help.len()));
    let annotations = annotations
        .replace(" [default: \"\"]", "")
        .replace(" [default: false]", "")
        .replace("] [possible values: ", "; one of ")
        .replace("[possible values: ", "(one of ")
        .replace("[default: ", "(default: ")
        .replace(']', ")");
    format!("{description}{annotations}")
}

/// Returns the subcommands of a command, with their required arguments.
fn calls(command: &str) -> Vec<Row> {
    let help = stdout_of(&[command, "-h"]);
    let (_, listed) = help
        .split_once("Commands:\n")
        .expect("a list of subcommands");
    let (listed, _) = listed.split_once("\n\n").expect("the end of the list");
    let row = |line: &str| {
        let (call, _) = line
            .trim()
            .split_once("  ")
            .expect("a name and a description");
        let args: &[&str] = match call {
            "help" => return None,
            "kek" => &[command, "kek", "new", "-h"],
            _ => &[command, call, "-h"],
        };
        let help = stdout_of(args);
        let (does, usage) = help
            .split_once("\n\nUsage: keyquake ")
            .expect("a usage line");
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

/// Runs a command that must succeed, and returns its standard output.
fn stdout_of(args: &[&str]) -> String {
    let output = Scene::new()
        .keyquake(args)
        .output()
        .expect("keyquake starts");
    let output = CommandOutput::of(output);
    assert_eq!(output.code, 0, "{args:?}: {}", output.stderr);
    output.stdout
}

fn markdown(heads: &[&str], rows: Vec<Row>) -> String {
    let line = |cells: Row| format!("| {} |\n", cells.join(" | "));
    let mut table = line(heads.iter().map(|&head| head.to_owned()).collect());
    table += &format!("|{}\n", "---|".repeat(heads.len()));
    for row in rows {
        table += &line(row.iter().map(|cell| cell.replace('|', "\\|")).collect());
    }
    table
}
