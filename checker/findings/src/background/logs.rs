//! Selects the log lines that may explain a violation.

use elle_rs::history::words;
use keyquake_judge::Violation;

use super::{Site, seconds};
use crate::process_logs::{LogMessage, ProcessLog, new_messages};
use crate::text::shortened;

/// The maximum number of warnings and errors to quote.
const MESSAGES_MAX: usize = 4;
/// The maximum number of characters of a message.
const MESSAGE_LENGTH: usize = 400;

/// Quotes the first new warnings and errors. A message is new if no node logged it before `healthy_until_ns`.
pub(super) fn describe(
    logs: &[ProcessLog],
    violation: &Violation,
    site: &Site,
    healthy_until_ns: u64,
) -> Vec<String> {
    let mut problems = Vec::from_iter(logs.iter().flat_map(|log| &log.problems));
    problems.sort_by_key(|one| (one.time_ns, one.node));
    let routine = problems
        .iter()
        .copied()
        .filter(|one| one.time_ns < healthy_until_ns);
    let is_own = |node, time_ns| site.node == Some(node) && time_ns <= site.until_ns;
    let process = logs.iter().rfind(|log| is_own(log.node, log.started_ns));
    let is_relevant = |one: &&LogMessage| {
        let is_in_scope = match process {
            Some(log) => {
                is_own(one.node, one.time_ns) && one.time_ns >= log.started_ns.min(site.from_ns)
            }
            None => (site.from_ns..=site.until_ns).contains(&one.time_ns),
        };
        is_in_scope && (one.is_specific || site.is_stall)
    };
    let mut quoted = Vec::from_iter(new_messages(
        problems.iter().copied().filter(is_relevant),
        routine,
    ));
    let shown = Vec::from_iter(
        violation
            .said
            .iter()
            .chain(&violation.start_error)
            .flat_map(|line| line.split_whitespace()),
    )
    .join(" ");
    quoted.retain(|one| !shown.contains(&one.text));
    quoted.sort_by_key(|one| (!one.is_specific, one.time_ns < site.from_ns));
    quoted.truncate(MESSAGES_MAX);
    quoted.extend(
        logs.iter()
            .flat_map(|log| &log.snapshots)
            .rfind(|one| is_own(one.node, one.time_ns)),
    );
    quoted.sort_by_key(|one| one.time_ns);
    let line = |one: &LogMessage| {
        let (node, time) = (words::node(one.node), seconds(one.time_ns));
        format!(
            "{node} logged at {time}: {}",
            shortened(&one.text, MESSAGE_LENGTH)
        )
    };
    quoted.into_iter().map(line).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::process_logs::parse;

    const SECOND: u64 = 1_000_000_000;

    #[test]
    fn quotes_what_is_new_in_the_failing_process() {
        let mut logs = parse(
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
        logs.extend(parse(
            1,
            "0.0 --- started n2 as pid 3\n9.0 err [ERR] error of another node",
        ));
        let site = Site {
            node: Some(0),
            from_ns: 8 * SECOND,
            until_ns: 10 * SECOND,
            is_stall: false,
        };
        assert_eq!(
            describe(&logs, &Violation::default(), &site, SECOND),
            [
                "n1 logged at 3.5 s: restored snapshot 7",
                "n1 logged at 4.5 s: unable to recover keys of block 1"
            ]
        );
        let stall = Site {
            is_stall: true,
            ..site
        };
        let lines = describe(&logs, &Violation::default(), &stall, SECOND);
        assert_eq!(lines[3..], ["n1 logged at 9.0 s: health check failed"]);
    }
}
