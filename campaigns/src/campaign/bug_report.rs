//! Renders a finding as a bug report for the store's maintainers.

use std::fmt::Write;
use std::fs;
use std::path::Path;

use keyquake_findings::{is_crash, log_template, shortened};
use keyquake_results::escape::markdown::{code_block, inline};
use keyquake_results::{RunDir, counted};

use super::page::minute;
use crate::findings::evidence::{Evidence, LogExcerpts};
use crate::findings::listed::ListedFinding;
use crate::findings::tracked::TrackedFinding;

/// The number of log lines to show before the line that the finding quotes. Repetitive lines, which start with the same
/// words apart from numbers, IDs and paths, are collapsed into the last one.
const BEFORE: usize = 12;
/// The number of stack trace lines to show after a crash.
const TRACE: usize = 16;
/// The maximum number of characters per line. Some stores log an entire stack trace on one line.
const LINE: usize = 400;

/// Returns the bug report as Markdown. Parts of the run that cannot be read are omitted. `members` are the
/// finding and the others of its group, as they are listed.
pub fn markdown(
    finding: &TrackedFinding,
    members: &[&ListedFinding],
    run: &RunDir,
    logs: LogExcerpts,
) -> String {
    let occurrence = &finding.occurrence;
    let Evidence {
        observed,
        node,
        counterexample,
        background,
    } = Evidence::read(run, occurrence, logs);
    let prose = |text: &str| inline(&without_paths(text, run.id()));
    let block = |language: &str, text: &str| code_block(language, &without_paths(text, run.id()));
    let mut text = format!("# {}\n\n", prose(&finding.title));
    let _ = writeln!(text, "**Severity:** {}\n", finding.severity);
    let (own, others): (Vec<&ListedFinding>, Vec<_>) =
        members.iter().partition(|one| one.finding.id == finding.id);
    let investigation = own.first().map(|one| &one.investigation);
    if let Some(status) = investigation
        .filter(|one| one.fix.is_some())
        .and_then(|one| one.status())
    {
        let _ = writeln!(text, "**Status:** {}\n", prose(&status));
    }
    for one in investigation.iter().flat_map(|one| &one.reproducers) {
        let _ = writeln!(
            text,
            "**Needs:** {} (reproducer: {})\n",
            prose(one.needs_text()),
            one.summary()
        );
    }
    let _ = writeln!(text, "**Expected:** {}\n", prose(&occurrence.expectation()));
    let _ = writeln!(text, "**Observed:** {}\n", prose(&observed));
    let evidence = [counterexample, background].concat().join("\n");
    if !evidence.is_empty() {
        let _ = writeln!(text, "**Evidence**\n\n{}\n", block("text", &evidence));
    }
    if let Some(message) = &occurrence.said {
        let excerpt = (logs == LogExcerpts::Included).then(|| log(run, node.as_deref(), message));
        let log = excerpt
            .flatten()
            .unwrap_or_else(|| shortened(message, LINE));
        let _ = writeln!(text, "**The store's log**\n\n{}\n", block("text", &log));
    }
    for TrackedFinding {
        id,
        title,
        severity,
        ..
    } in others.iter().map(|one| &one.finding)
    {
        let _ = writeln!(
            text,
            "**In the same group:** {id}, {} ({severity})\n",
            prose(title)
        );
    }
    if let Some(circumstances) = finding.only_seen() {
        let _ = writeln!(text, "Observed only {}.\n", prose(&circumstances));
    }
    if let Some(common) = finding.in_common() {
        let _ = writeln!(text, "{}.\n", prose(&common));
    }
    let _ = writeln!(
        text,
        "Occurred in {} ({:.1} % of those that could show it), between {} and {}.\n",
        counted(finding.count as u64, "trial"),
        finding.rate * 100.0,
        minute(finding.first),
        minute(finding.last)
    );
    let _ = writeln!(text, "**Builds**\n");
    for build in finding.named_builds() {
        let _ = writeln!(text, "- {}", prose(&build));
    }
    let plan = run.read_plan().unwrap_or_default();
    let _ = writeln!(
        text,
        "\n**To reproduce**, save this plan as `plan.toml`, and run `keyquake run --plan plan.toml` with the build \
         (`--binary`) or image (`--image`) above.\n\n{}",
        block("toml", plan.trim_end())
    );
    if run.report_html().is_file() {
        let id = inline(run.id());
        let _ = writeln!(text, "\nSee `report.html` of run {id} for a diagram.");
    }
    text
}

/// Removes host-specific paths. Files in the run directory are shown relative to it, and all other files by name only.
fn without_paths(text: &str, run: &str) -> String {
    let is_between = |ch: char| ch.is_whitespace() || "\"'`=(),;<>[]".contains(ch);
    let mut short = String::with_capacity(text.len());
    for word in text.split_inclusive(is_between) {
        let own = word.rsplit_once(&format!("{run}/"));
        let is_here = |word: &str| {
            let path = word.trim_end_matches(is_between);
            // The path may be followed by a line number, as in `raft.go:12`.
            let path = path.split(':').next().unwrap_or_default();
            path.starts_with('/') && path[1..].contains('/') && Path::new(path).exists()
        };
        short += match (own, word.rsplit_once('/')) {
            (Some((_, below)), _) => below,
            (None, Some((_, name))) if is_here(word) => name,
            _ => word,
        };
    }
    short
}

/// Returns the log lines that lead up to and include `message`. Returns `None` if no log contains `message`, or if the
/// excerpt would be a single line. If the finding has a node, only its log is searched.
fn log(run: &RunDir, node: Option<&str>, message: &str) -> Option<String> {
    let logs = fs::read_dir(run.logs()).into_iter().flatten().flatten();
    let mut found = logs
        .map(|entry| entry.path())
        .filter(|path| node.is_none_or(|node| path.ends_with(format!("{node}.log"))))
        .filter_map(|path| lines_before(&path, message));
    found.next().filter(|log| log.contains('\n'))
}

fn lines_before(path: &Path, message: &str) -> Option<String> {
    let text = String::from_utf8_lossy(&fs::read(path).ok()?).into_owned();
    let lines: Vec<&str> = text.lines().collect();
    let at = lines.iter().position(|line| line.contains(message))?;
    let mut kept: Vec<(String, String)> = Vec::new();
    for line in lines[..=at].iter().rev() {
        let template = log_template(line);
        if kept.iter().all(|(known, _)| *known != template) {
            kept.push((template, shortened(line, LINE)));
        }
        if kept.len() > BEFORE {
            break;
        }
    }
    let mut kept: Vec<String> = kept.into_iter().rev().map(|(_, line)| line).collect();
    if is_crash(message) {
        kept.extend(
            lines[at + 1..]
                .iter()
                .take(TRACE)
                .map(|line| shortened(line, LINE)),
        );
    }
    Some(kept.join("\n"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn strips_host_paths() {
        let text = "panic at /proc/self/status:12 (\"/x/runs/.campaign/now/R-1/nodes/n1/wal\"), GET /v1/keys/3";
        let short = "panic at status:12 (\"nodes/n1/wal\"), GET /v1/keys/3";
        assert_eq!(without_paths(text, "R-1"), short);
    }

    #[test]
    fn quotes_repeated_log_lines_once() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("n1.log");
        let retries = (0..50).map(|at| format!("  {at}.0 err retrying to reach n2\n"));
        let log = format!(
            "started n1\n{}{} end\nhalted: key 7\nafter\n",
            retries.collect::<String>(),
            "x".repeat(2 * LINE)
        );
        fs::write(&file, log).unwrap();
        let quoted = lines_before(&file, "halted").unwrap();
        let lines: Vec<&str> = quoted.lines().collect();
        assert_eq!(
            lines[..2],
            ["started n1", "  49.0 err retrying to reach n2"]
        );
        assert_eq!(lines[2].chars().count(), LINE + 1);
        assert_eq!(lines[3..], ["halted: key 7"]);
    }
}
