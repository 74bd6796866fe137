//! Groups the commands in `keyquake --help` by task. Clap itself supports only one heading for all subcommands.

use clap::Command;

/// The headings of the help, each with its commands in display order.
const GROUPS: &[(&str, &[&str])] = &[
    ("Run", &["run", "plan", "crash-points", "store"]),
    ("Campaigns and CI", &["campaign", "gate", "merge", "matrix"]),
    ("Reproduce", &["replay", "shrink", "bisect", "look"]),
    ("Check histories and disks", &["check", "verify", "audit"]),
    (
        "Inspect results",
        &["list", "findings", "report", "compare", "serve"],
    ),
    ("Operate a cluster", &["admin", "node"]),
    ("Reference", &["faults", "invariants", "bugs"]),
    (
        "Maintenance",
        &["delete", "heal", "completions", "man-pages"],
    ),
];

/// The width of the column of command names.
const NAME_WIDTH: usize = 12;

/// Replaces clap's flat list of subcommands with one list per group. The descriptions come from the subcommands.
pub fn with_grouped_help(command: Command) -> Command {
    let styles = command.get_styles();
    let (header, literal) = (styles.get_header(), styles.get_literal());
    let mut template = String::from("{about-with-newline}\n{usage-heading} {usage}\n");
    for (heading, names) in GROUPS {
        template += &format!("\n{header}{heading}:{header:#}\n");
        for name in *names {
            let about = about(&command, name);
            template += &format!("  {literal}{name:<NAME_WIDTH$}{literal:#}  {about}\n");
        }
    }
    template += &format!("\n{header}Options:{header:#}\n");
    template +=
        "{options}\n\nRun `keyquake help COMMAND` for the options of a command.{after-help}";
    command.help_template(template)
}

/// Returns the one-line description of a subcommand.
fn about(command: &Command, name: &str) -> String {
    let about = command.find_subcommand(name).and_then(Command::get_about);
    about.map(ToString::to_string).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::{GROUPS, NAME_WIDTH, about, with_grouped_help};
    use crate::cli::Cli;

    fn grouped_names() -> Vec<&'static str> {
        let names = GROUPS.iter().flat_map(|(_, names)| names.iter().copied());
        names.collect()
    }

    #[test]
    fn every_visible_command_is_in_exactly_one_group() {
        let command = Cli::command();
        let mut visible: Vec<&str> = command
            .get_subcommands()
            .filter(|subcommand| !subcommand.is_hide_set())
            .map(|subcommand| subcommand.get_name())
            .collect();
        visible.sort_unstable();
        let mut grouped = grouped_names();
        grouped.sort_unstable();
        assert_eq!(grouped, visible);
    }

    /// Clap does not wrap the literal text of a help template, so the lines must fit as written.
    #[test]
    fn help_lists_every_command_within_80_columns() {
        let mut command = with_grouped_help(Cli::command());
        let help = command.render_help().to_string();
        for name in grouped_names() {
            let about = about(&command, name);
            let line = format!("  {name:<NAME_WIDTH$}  {about}");
            assert!(name.len() <= NAME_WIDTH && !about.is_empty(), "{line}");
            assert!(line.len() <= 80, "{line}");
            assert!(help.lines().any(|shown| shown == line), "{line}");
        }
    }
}
