//! Selects the log lines that may explain a violation.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use elle_rs::history::words;
use keyquake_judge::Violation;
use keyquake_record::{PROCESS_STARTED, node_output, node_position, read_node_log};

use super::{Site, seconds};
use crate::log_template::log_template;
use crate::start_errors::{Level, error_message, level_and_message};
use crate::text::shortened;

/// The maximum number of warnings and errors to quote.
const MESSAGES_MAX: usize = 4;
/// The maximum number of characters of a message.
const MESSAGE_LENGTH: usize = 400;

/// The notable messages of all nodes, in chronological order.
#[derive(Default)]
pub(super) struct NodeMessages {
    /// The first occurrence of each warning or error in each process.
    problems: Vec<Message>,
    /// The messages about the installation of a Raft snapshot, with which a node skips log entries.
    snapshots: Vec<Message>,
    /// The node and the start time of each process.
    starts: Vec<(u16, u64)>,
}

struct Message {
    node: u16,
    time_ns: u64,
    text: String,
    template: String,
    /// Whether the message reports a failure other than those that any outage causes.
    is_specific: bool,
}

impl NodeMessages {
    pub fn read(logs: &Path) -> NodeMessages {
        let mut all = NodeMessages::default();
        for file in fs::read_dir(logs).into_iter().flatten().flatten() {
            if let Some(name) = file
                .file_name()
                .to_str()
                .and_then(|name| name.strip_suffix(".log"))
                && let Some(node) = node_position(name)
                && let Ok(log) = read_node_log(logs, name)
            {
                all.add(node, &log);
            }
        }
        all.problems.sort_by_key(|one| (one.time_ns, one.node));
        all
    }

    fn add(&mut self, node: u16, log: &str) {
        let mut seen = BTreeSet::new();
        for line in log.lines() {
            let Some(Ok(time)) = line.split_whitespace().next().map(str::parse::<f64>) else {
                continue;
            };
            let time_ns = (time * 1e9) as u64;
            let Some(output) = node_output(line) else {
                if line.contains(PROCESS_STARTED) {
                    self.starts.push((node, time_ns));
                    seen.clear();
                }
                continue;
            };
            let Some((level, text)) = level_and_message(output) else {
                continue;
            };
            // Structured loggers append stack traces after an escaped line break.
            let text = text.split("\\n").next().unwrap_or_default();
            // Some loggers put a separator after the level.
            let text = text.trim_start_matches("| ");
            let list = match level {
                Level::Info if is_snapshot_installation(text) => &mut self.snapshots,
                Level::Warning | Level::Error if seen.insert(log_template(text)) => {
                    &mut self.problems
                }
                _ => continue,
            };
            list.push(Message {
                node,
                time_ns,
                text: text.to_owned(),
                template: log_template(text),
                is_specific: error_message(output).is_some(),
            });
        }
    }

    /// Quotes the first new warnings and errors. A message is new if no node logged it before `healthy_until_ns`.
    pub fn describe(
        &self,
        violation: &Violation,
        site: &Site,
        healthy_until_ns: u64,
    ) -> Vec<String> {
        let routine = self
            .problems
            .iter()
            .filter(|one| one.time_ns < healthy_until_ns);
        let mut known = BTreeSet::from_iter(routine.map(|one| &one.template));
        let is_own = |node, time_ns| site.node == Some(node) && time_ns <= site.until_ns;
        let process = self
            .starts
            .iter()
            .rfind(|&&(node, time_ns)| is_own(node, time_ns));
        let is_relevant = |one: &&Message| {
            let is_in_scope = match process {
                Some(&(_, started_ns)) => {
                    is_own(one.node, one.time_ns) && one.time_ns >= started_ns.min(site.from_ns)
                }
                None => (site.from_ns..=site.until_ns).contains(&one.time_ns),
            };
            is_in_scope && (one.is_specific || site.is_stall)
        };
        let mut quoted = Vec::from_iter(self.problems.iter().filter(is_relevant));
        let shown = Vec::from_iter(
            violation
                .said
                .iter()
                .chain(&violation.start_error)
                .flat_map(|line| line.split_whitespace()),
        )
        .join(" ");
        quoted.retain(|one| known.insert(&one.template) && !shown.contains(&one.text));
        quoted.sort_by_key(|one| (!one.is_specific, one.time_ns < site.from_ns));
        quoted.truncate(MESSAGES_MAX);
        quoted.extend(
            self.snapshots
                .iter()
                .rfind(|one| is_own(one.node, one.time_ns)),
        );
        quoted.sort_by_key(|one| one.time_ns);
        let line = |one: &Message| {
            let (node, time) = (words::node(one.node), seconds(one.time_ns));
            format!(
                "{node} logged at {time}: {}",
                shortened(&one.text, MESSAGE_LENGTH)
            )
        };
        quoted.into_iter().map(line).collect()
    }
}

fn is_snapshot_installation(message: &str) -> bool {
    message.contains("snapshot")
        && ["restored", "installed"]
            .iter()
            .any(|verb| message.to_lowercase().contains(verb))
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: u64 = 1_000_000_000;

    #[test]
    fn quotes_what_is_new_in_the_failing_process() {
        let mut messages = NodeMessages::default();
        messages.add(
            0,
            "0.0 --- started n1 as pid 1
             0.5 err [WRN] cannot raise the limit to 1024
             3.0 err [ERR] error of an earlier process
             3.5 err [INF] restored snapshot 7
             4.0 --- started n1 as pid 2
             4.1 err [WRN] cannot raise the limit to 512
             4.2 err [WRN] connection refused
             4.5 err [WRN] unable to recover keys of block 1
             4.6 err [WRN] unable to recover keys of block 2
             9.0 err [WRN] health check failed
             11.0 err [ERR] error after the violation",
        );
        messages.add(1, "9.0 err [ERR] error of another node");
        let site = Site {
            node: Some(0),
            from_ns: 8 * SECOND,
            until_ns: 10 * SECOND,
            is_stall: false,
        };
        assert_eq!(
            messages.describe(&Violation::default(), &site, SECOND),
            [
                "n1 logged at 3.5 s: restored snapshot 7",
                "n1 logged at 4.5 s: unable to recover keys of block 1"
            ]
        );
        let stall = Site {
            is_stall: true,
            ..site
        };
        let lines = messages.describe(&Violation::default(), &stall, SECOND);
        assert_eq!(lines[3..], ["n1 logged at 9.0 s: health check failed"]);
    }
}
