//! The text summary of a run. `keyquake report` prints its `Display` output if stdout is a pipe or a file.

use std::fmt;
use std::path::{Path, PathBuf};

use keyquake_judge::{EncryptionStats, Judgement, RootCause, Verdict, WorkloadStats};

use super::counted;
use super::describe::{consequences, grouped, shortened, violations_of, worst_first};
use super::status::{encryption_coverage, invariant_symbol, tally, unchecked};
use crate::escape::visible;
use crate::invariant_name;
use crate::run_info::RunInfo;

/// The maximum number of violations shown per invariant.
const VIOLATIONS_SHOWN: usize = 3;

/// The maximum number of characters in the explanation of a finding and of a single violation, respectively.
const EXPLANATION: usize = 320;
const VIOLATION: usize = 240;

/// A short text summary of a run. Its `Display` output ends with a newline.
#[derive(Clone, Debug)]
pub struct Summary {
    pub verdict: Verdict,
    /// The number of operations, formatted.
    pub operations: String,
    /// The number of operations with each outcome, formatted.
    pub outcomes: String,
    /// The faults, the seed and any seeded bugs, formatted.
    pub about: String,
    /// The root causes, worst first. Each has a title line, followed by lines with details.
    pub causes: Vec<Vec<String>>,
    pub invariants: Vec<InvariantLine>,
    /// The number of invariants with each status, formatted.
    pub tally: String,
    /// What the verdicts do not cover, formatted.
    pub unchecked: Vec<String>,
    pub encryption: Option<EncryptionStats>,
    pub ended_early: Option<String>,
    /// The path of `report.html`, if the run has one.
    pub report: Option<PathBuf>,
    /// The command that repeats the run.
    pub command: String,
}

#[derive(Clone, Debug)]
pub struct InvariantLine {
    pub id: String,
    pub verdict: Verdict,
    pub is_unexercised: bool,
    /// The verdict as it is shown, and its symbol.
    pub status: &'static str,
    pub symbol: char,
    pub reason: String,
    /// The first few violations.
    pub findings: Vec<String>,
    /// The number of omitted violations.
    pub hidden: usize,
}

impl Summary {
    /// Builds a summary from the verdict alone, for a run whose history was removed.
    pub fn of_verdict(run: &RunInfo, judgement: &Judgement) -> Self {
        Summary::without_run(judgement).with_run(run)
    }

    /// Builds a summary that has neither a seed nor a command.
    pub fn without_run(judgement: &Judgement) -> Self {
        Summary::new((None, judgement.stats.faults.armed as usize), judgement)
    }

    /// Builds a summary. `faults` is the number of proven faults, which only the history shows, and the total number.
    pub(super) fn new(faults: (Option<usize>, usize), judgement: &Judgement) -> Self {
        let workloads = judgement.stats.workloads.values();
        let sum = |of: fn(&WorkloadStats) -> u64| workloads.clone().map(of).sum::<u64>();
        let outcomes = format!(
            "ok {}, fail {}, info {}",
            grouped(sum(|one| one.ok)),
            grouped(sum(|one| one.fail)),
            grouped(sum(|one| one.info)),
        );
        let faults = match faults {
            (_, 0) => "no faults".to_owned(),
            (None, all) => counted(all, "fault"),
            (Some(proven), all) => format!("{proven} of {} proven", counted(all as u64, "fault")),
        };
        let invariants = judgement
            .invariants
            .iter()
            .map(|one| InvariantLine {
                id: one_line(&one.id),
                verdict: one.verdict,
                is_unexercised: one.is_unexercised(),
                status: one.status(),
                symbol: invariant_symbol(one),
                reason: one_line(&one.reason),
                findings: one
                    .findings
                    .iter()
                    .take(VIOLATIONS_SHOWN)
                    .map(|finding| {
                        let text = format!("{}: {}", finding.anomaly, finding.explanation);
                        shortened(&one_line(&text), VIOLATION)
                    })
                    .collect(),
                hidden: one.findings.len().saturating_sub(VIOLATIONS_SHOWN),
            })
            .collect();
        Summary {
            verdict: judgement.verdict,
            operations: counted(sum(|one| one.invoked), "operation"),
            outcomes,
            about: faults,
            causes: Vec::from_iter(worst_first(judgement).map(|(_, one)| cause(one))),
            invariants,
            tally: tally(judgement),
            unchecked: unchecked(judgement).map(|item| one_line(&item)).collect(),
            encryption: judgement.stats.encryption.clone(),
            ended_early: None,
            report: None,
            command: String::new(),
        }
    }

    /// Adds the seed, the command and the other details from `run.json`.
    pub(super) fn with_run(mut self, run: &RunInfo) -> Self {
        self.about += &format!(", seed {}", run.seed);
        let variant = run.variant.as_ref().map(|name| format!("variant {name}"));
        for detail in variant.into_iter().chain(run.seeded_bugs()) {
            self.about += &format!(", {detail}");
        }
        self.ended_early.clone_from(&run.ended_early);
        self.command = visible(&run.command).into_owned();
        self
    }

    /// Adds the path of the report.
    #[must_use]
    pub fn with_report(mut self, path: &Path) -> Self {
        self.report = Some(path.to_path_buf());
        self
    }
}

impl fmt::Display for Summary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let verdict = self.verdict.as_str().to_uppercase();
        let (operations, outcomes) = (&self.operations, &self.outcomes);
        writeln!(f, "{verdict}  {operations} ({outcomes}), {}", self.about)?;
        if let Some(why) = &self.ended_early {
            writeln!(f, "stopped early: {}", one_line(why))?;
        }
        for (number, lines) in self.causes.iter().enumerate() {
            let (first, rest) = lines.split_first().ok_or(fmt::Error)?;
            writeln!(f, "\n  {}. {first}", number + 1)?;
            for line in rest {
                writeln!(f, "     {line}")?;
            }
        }
        writeln!(f)?;
        let id_width = self
            .invariants
            .iter()
            .map(|line| line.id.len())
            .max()
            .unwrap_or(0);
        let name = |line: &InvariantLine| invariant_name(&line.id).unwrap_or_default();
        let name_lengths = self.invariants.iter().map(|line| name(line).len());
        let name_width = name_lengths.max().unwrap_or(0);
        for line in &self.invariants {
            let mark = line.symbol;
            writeln!(
                f,
                "  {mark} {:<13} {:<id_width$}  {:<name_width$}  {}",
                line.status,
                line.id,
                name(line),
                line.reason
            )?;
            for finding in &line.findings {
                writeln!(f, "      {finding}")?;
            }
            if line.hidden > 0 {
                writeln!(
                    f,
                    "      and {} in the report",
                    counted(line.hidden as u64, "more violation")
                )?;
            }
        }
        for item in &self.unchecked {
            writeln!(f, "  – Not checked   {item}")?;
        }
        writeln!(f)?;
        if let Some(stats) = &self.encryption {
            writeln!(f, "{}\n", one_line(&encryption_coverage(stats)))?;
        }
        if let Some(path) = &self.report {
            writeln!(f, "report  {}", path.display())?;
        }
        writeln!(f, "repeat  {}", self.command)
    }
}

/// Returns the lines for a finding: its name, its explanation, the store's log line, and its consequences.
fn cause(cause: &RootCause) -> Vec<String> {
    let mut lines = Vec::from_iter(cause.name.iter().map(|name| one_line(&name.to_string())));
    lines.push(format!(
        "{}: {}",
        one_line(&violations_of(cause)),
        shortened(&one_line(&cause.explanation), EXPLANATION)
    ));
    if let Some(excerpt) = &cause.said {
        lines.push(format!(
            "node log: {}",
            shortened(&one_line(excerpt), EXPLANATION)
        ));
    }
    if !cause.consequences.is_empty() {
        lines.push(format!("consequences: {}", one_line(&consequences(cause))));
    }
    lines
}

/// Collapses a text to one printable line.
fn one_line(text: &str) -> String {
    let words: Vec<&str> = text.split_whitespace().collect();
    visible(&words.join(" ")).into_owned()
}
