//! A finding as a bug report that the store's maintainers can work with.

use std::fmt::Write;
use std::fs;
use std::path::Path;

use keyquake_findings::lasting_words;
use keyquake_results::{RunFolder, counted, meaning};

use super::page::minute;
use crate::findings::tracked::TrackedFinding;

/// Lines of a log before the quoted one. Of lines with the same words only the last one counts.
const BEFORE: usize = 12;
/// Letters of a line: stores put whole stack traces into one.
const LINE: usize = 400;

/// Letters of the title's sentence.
const TITLE: usize = 90;

/// Parts of the run that can't be read are left out.
pub fn markdown(finding: &TrackedFinding, run: &RunFolder) -> String {
    let sighting = &finding.sighting;
    let about = &sighting.invariant;
    let mut text = format!(
        "# {about} {}: {}\n\n",
        sighting.anomaly,
        title(&sighting.explanation)
    );
    if let Some(said) = &sighting.said {
        let said = shortened(said);
        let _ = writeln!(text, "The store says:\n\n```text\n{said}\n```\n");
    }
    let _ = writeln!(
        text,
        "Seen in {} ({:.1} % of those on this store), from {} to {}.\n",
        counted(finding.trials.len() as u64, "trial"),
        finding.rate * 100.0,
        minute(finding.first),
        minute(finding.last)
    );
    if let Some(meaning) = meaning(about) {
        let _ = writeln!(text, "**Expected.** {about}: {meaning}.\n");
    }
    let _ = writeln!(text, "**Seen.** {}\n", sighting.explanation);
    if let Some(log) = sighting.said.as_ref().and_then(|said| log(run, said)) {
        let _ = writeln!(text, "**The log up to that line**\n\n```text\n{log}\n```\n");
    }
    let _ = writeln!(text, "**Builds**\n");
    for build in &finding.builds {
        let _ = writeln!(text, "- `{build}`");
    }
    let plan = run.read_plan().unwrap_or_default();
    let _ = writeln!(
        text,
        "\n**To reproduce**, save this plan as `plan.toml`, and run `keyquake run --plan plan.toml` with the build \
         (`--binary`) or image (`--image`) above.\n\n```toml\n{}\n```",
        plan.trim_end()
    );
    if run.report_html().is_file() {
        let id = run.id();
        let _ = writeln!(
            text,
            "\nA picture of it is in the `report.html` of run {id}."
        );
    }
    without_paths(&text, run.id())
}

/// The first part of an explanation, cut between two words if it is long. When a step of the plan was made is left out.
fn title(explanation: &str) -> String {
    let first = explanation.split("; ").next().unwrap_or_default();
    let first = match first.split_once(" of the plan, ") {
        Some((step, rest)) if step.starts_with("at ") => rest,
        _ => first,
    };
    let Some((end, _)) = first.char_indices().nth(TITLE) else {
        return first.to_owned();
    };
    let end = first[..end].rfind(' ').unwrap_or(end);
    format!("{}…", first[..end].trim_end_matches([',', ':', ' ']))
}

/// Leaves out where files are on this machine: those of the run get their path in its folder, others their name alone.
fn without_paths(text: &str, run: &str) -> String {
    let is_between = |letter: char| letter.is_whitespace() || "\"'`=(),;<>[]".contains(letter);
    let mut short = String::with_capacity(text.len());
    for word in text.split_inclusive(is_between) {
        let own = word.rsplit_once(&format!("{run}/"));
        let is_here = |word: &str| {
            let path = word.trim_end_matches(is_between);
            // A position may follow: `raft.go:12`.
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

/// The log up to the quoted line, if one has it, and has more.
fn log(run: &RunFolder, said: &str) -> Option<String> {
    let logs = fs::read_dir(run.logs()).into_iter().flatten().flatten();
    let mut found = logs.filter_map(|entry| lines_before(&entry.path(), said));
    found.next().filter(|log| log.contains('\n'))
}

fn lines_before(path: &Path, said: &str) -> Option<String> {
    let text = String::from_utf8_lossy(&fs::read(path).ok()?).into_owned();
    let lines: Vec<&str> = text.lines().collect();
    let at = lines.iter().position(|line| line.contains(said))?;
    let mut kept: Vec<(String, String)> = Vec::new();
    for line in lines[..=at].iter().rev() {
        let words = lasting_words(line);
        if kept.iter().all(|(known, _)| *known != words) {
            kept.push((words, shortened(line)));
        }
        if kept.len() > BEFORE {
            break;
        }
    }
    let kept: Vec<String> = kept.into_iter().rev().map(|(_, line)| line).collect();
    Some(kept.join("\n"))
}

fn shortened(line: &str) -> String {
    match line.char_indices().nth(LINE) {
        Some((end, _)) => format!("{}…", &line[..end]),
        None => line.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_title_is_short_and_no_path_of_this_machine_is_left() {
        assert_eq!(title("read 3; then more"), "read 3");
        let step = "at 1.5 s, step 0 of the plan, start of n1: refused; n1 ended";
        assert_eq!(title(step), "start of n1: refused");
        let long = title(&"many, words ".repeat(30));
        assert!(
            long.chars().count() <= TITLE + 1 && long.ends_with("many…"),
            "{long}"
        );
        let text = "panic at /proc/self/status:12 (\"/x/runs/.campaign/now/R-1/nodes/n1/wal\"), GET /v1/keys/3";
        let short = "panic at status:12 (\"nodes/n1/wal\"), GET /v1/keys/3";
        assert_eq!(without_paths(text, "R-1"), short);
    }

    #[test]
    fn what_a_log_repeats_is_quoted_once() {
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
