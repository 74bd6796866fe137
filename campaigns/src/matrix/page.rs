//! Renders the matrix as a Markdown page of the manual.

use std::collections::BTreeMap;
use std::fmt::Write;

use keyquake_invariants::label;

use super::tally::{BugRow, CleanRow, Matrix};

/// Returns the page. `command` is the command line that produced the matrix.
pub fn page(matrix: &Matrix, command: &str) -> String {
    let cores = std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
    let mut page = format!(
        "# Detection matrix\n\n\
         keyquake enables each [seeded bug](../node/README.md#seeded-bugs) in the reference store and runs the plans that are\n\
         expected to detect it. A bug counts as found if a run violates the invariant that is listed for the bug.\n\
         This page was generated on {cores} cores with:\n\n\
         ```sh\n{command}\n```\n\n"
    );
    let _ = writeln!(page, "{}", summary(matrix));
    page += "\nThe time to evidence is measured from the start of the workloads until the history first proves the\n\
             violation. For outages and for violations found on disk, it is the duration of the run.\n";
    let is_missed = |row: &&BugRow| row.found < row.runs;
    let missed: Vec<_> = matrix.bugs.iter().filter(is_missed).collect();
    if !missed.is_empty() {
        page += "\n## Not found in every run\n\n\
                 | bug | violates | plan | found | also violated |\n|---|---|---|---|---|\n";
    }
    for row in missed {
        let undecided = match row.inconclusive {
            0 => String::new(),
            count => format!(" ({count} inconclusive)"),
        };
        let _ = writeln!(
            page,
            "| `{}` | {} | [{}]({}.toml) | {} of {}{undecided} | {} |",
            row.bug,
            label(&row.breaks),
            short(&row.plan),
            row.plan,
            row.found,
            row.runs,
            counts(&row.beside)
        );
    }
    let not_valid = |row: &&CleanRow| row.violated + row.inconclusive > 0;
    let wrong: Vec<_> = matrix.clean.iter().filter(not_valid).collect();
    if !wrong.is_empty() {
        page += "\n## Unexpected results without a seeded bug\n\n\
                 | plan | valid | inconclusive | violated |\n|---|---|---|---|\n";
        for row in wrong {
            let _ = writeln!(
                page,
                "| [{}]({}.toml) | {} | {} | {} {}|",
                short(&row.plan),
                row.plan,
                row.valid,
                row.inconclusive,
                row.violated,
                counts(&row.broken)
            );
        }
    }
    if !matrix.left_out.is_empty() {
        page += "\n## Not detectable by any plan\n\n| bug | violates | reason |\n|---|---|---|\n";
        for row in &matrix.left_out {
            let _ = writeln!(
                page,
                "| `{}` | {} | {} |",
                row.bug,
                label(&row.breaks),
                row.why
            );
        }
    }
    page
}

/// Returns a one-line summary of the totals.
pub fn summary(matrix: &Matrix) -> String {
    let mut found: BTreeMap<&str, bool> = BTreeMap::new();
    for row in &matrix.bugs {
        *found.entry(&row.bug).or_default() |= row.found > 0;
    }
    let named = found.values().filter(|found| **found).count();
    let mut text = format!("{named} of {} bugs found", found.len());
    if let (Some(median), Some(slowest)) = (matrix.median_s, matrix.slowest_s) {
        let _ = write!(
            text,
            "; time to evidence: median {median:.1} s, slowest {slowest:.1} s"
        );
    }
    if !matrix.clean.is_empty() {
        let runs: u64 = (matrix.clean.iter())
            .map(|row| row.valid + row.violated + row.inconclusive)
            .sum();
        let valid: u64 = matrix.clean.iter().map(|row| row.valid).sum();
        let _ = write!(text, "; {valid} of {runs} clean runs valid");
    }
    if matrix.missing > 0 {
        let _ = write!(
            text,
            "; {} missing",
            keyquake_results::counted(matrix.missing, "run")
        );
    }
    text + "."
}

fn short(plan: &str) -> &str {
    plan.strip_prefix("plans/").unwrap_or(plan)
}

fn counts(counts: &BTreeMap<String, u64>) -> String {
    let parts = counts
        .iter()
        .map(|(word, count)| format!("{} {count}×", label(word)));
    parts.collect::<Vec<_>>().join(", ")
}
