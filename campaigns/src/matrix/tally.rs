//! Aggregates the results of cells into the rows of the matrix, and derives the overall verdict.

use std::collections::BTreeMap;

use keyquake_judge::Verdict;
use serde::Serialize;

use super::cells::{Row, SeededBug};
use super::result::CellResult;
use super::sweep::FinishedCell;
use super::table::Table;

#[derive(Debug, Serialize)]
pub struct Matrix {
    /// The overall verdict. It is `Violated` if a seeded bug was not detected, or if a run without seeded bugs violated
    /// an invariant.
    pub verdict: Verdict,
    /// The median time to detection in seconds. The median is taken for each bug, and then across all bugs.
    pub median_s: Option<f64>,
    /// The longest median time to detection of any bug, in seconds.
    pub slowest_s: Option<f64>,
    /// One row for each bug and plan, in the catalogue's order.
    pub bugs: Vec<BugRow>,
    /// One row for each plan on the store without bugs.
    pub clean: Vec<CleanRow>,
    /// The bugs that no plan can detect.
    pub left_out: Vec<UnshownBug>,
    /// The number of runs without a result.
    pub missing: u64,
}

/// The results of one bug under one plan.
#[derive(Debug, Serialize)]
pub struct BugRow {
    pub bug: String,
    pub breaks: String,
    pub plan: String,
    /// The number of runs that violated the invariant that this bug is expected to violate.
    pub found: u64,
    pub runs: u64,
    /// The number of runs that were neither valid nor violated.
    pub inconclusive: u64,
    pub median_s: Option<f64>,
    /// The other violated invariants, each with its number of runs.
    pub beside: BTreeMap<String, u64>,
    /// The time to detection in seconds, for each run that found the bug.
    #[serde(skip)]
    times: Vec<f64>,
}

/// The results of one plan on the store without bugs.
#[derive(Debug, Serialize)]
pub struct CleanRow {
    pub plan: String,
    pub valid: u64,
    pub violated: u64,
    pub inconclusive: u64,
    /// The violated invariants, each with its number of runs.
    pub broken: BTreeMap<String, u64>,
}

/// A bug that no plan can detect.
#[derive(Debug, Serialize)]
pub struct UnshownBug {
    pub bug: String,
    pub breaks: String,
    pub why: String,
}

impl Matrix {
    /// Builds the matrix. `done` contains all requested cells, with or without a result.
    pub fn of(table: &Table, rows: &[Row], done: &[FinishedCell]) -> Matrix {
        let mut matrix = Matrix {
            verdict: Verdict::Valid,
            median_s: None,
            slowest_s: None,
            bugs: Vec::new(),
            clean: Vec::new(),
            left_out: left_out(table),
            missing: done.iter().filter(|(_, result)| result.is_none()).count() as u64,
        };
        for row in rows {
            let of_row = done.iter().filter(|(cell, _)| cell.row == *row);
            let results: Vec<&CellResult> =
                of_row.filter_map(|(_, result)| result.as_ref()).collect();
            match &row.bug {
                Some(bug) => matrix.bugs.push(BugRow::of(bug, &row.plan.name, &results)),
                None => matrix.clean.push(CleanRow::of(&row.plan.name, &results)),
            }
        }
        matrix.update_verdict();
        matrix
    }

    fn update_verdict(&mut self) {
        // For each bug, collect the times to detection and the number of misses over all its rows.
        let mut bugs: BTreeMap<&str, (Vec<f64>, u64)> = BTreeMap::new();
        for row in &self.bugs {
            let (times, missed) = bugs.entry(&row.bug).or_default();
            times.extend(&row.times);
            *missed += row.runs - row.found - row.inconclusive;
        }
        let verdicts = bugs.values().map(|(times, missed)| match missed {
            _ if !times.is_empty() => Verdict::Valid,
            1.. => Verdict::Violated,
            0 => Verdict::Inconclusive,
        });
        let clean = self.clean.iter().map(|row| match row {
            row if row.violated > 0 => Verdict::Violated,
            row if row.inconclusive > 0 => Verdict::Inconclusive,
            _ => Verdict::Valid,
        });
        let unfinished = (self.missing > 0).then_some(Verdict::Inconclusive);
        let all = verdicts.chain(clean).chain(unfinished);
        self.verdict = all.max().unwrap_or(Verdict::Inconclusive);
        let medians: Vec<f64> = bugs
            .into_values()
            .filter_map(|(times, _)| median(times))
            .collect();
        self.slowest_s = medians.iter().copied().reduce(f64::max);
        self.median_s = median(medians);
    }
}

impl BugRow {
    fn of(bug: &SeededBug, plan: &str, results: &[&CellResult]) -> BugRow {
        let times: Vec<f64> = results
            .iter()
            .filter_map(|result| result.found_after_s)
            .collect();
        let undecided =
            |result: &&&CellResult| result.found_after_s.is_none() && !result.is_decided();
        let broken = results.iter().flat_map(|result| &result.broken);
        BugRow {
            bug: bug.name.to_owned(),
            breaks: bug.breaks.to_owned(),
            plan: plan.to_owned(),
            found: times.len() as u64,
            runs: results.len() as u64,
            inconclusive: results.iter().filter(undecided).count() as u64,
            median_s: median(times.clone()),
            beside: count_each(broken.filter(|id| *id != bug.breaks)),
            times,
        }
    }
}

impl CleanRow {
    fn of(plan: &str, results: &[&CellResult]) -> CleanRow {
        let count_with = |verdict: Verdict| {
            let count_with = results.iter().filter(|one| one.verdict == Some(verdict));
            count_with.count() as u64
        };
        CleanRow {
            plan: plan.to_owned(),
            valid: count_with(Verdict::Valid),
            violated: count_with(Verdict::Violated),
            inconclusive: results.iter().filter(|one| !one.is_decided()).count() as u64,
            broken: count_each(results.iter().flat_map(|result| &result.broken)),
        }
    }
}

fn left_out(table: &Table) -> Vec<UnshownBug> {
    let entries = table.bugs.iter();
    let left_out = entries.filter_map(|(bug, entry)| {
        Some(UnshownBug {
            bug: bug.clone(),
            breaks: entry.breaks.clone(),
            why: entry.unreachable.clone()?,
        })
    });
    left_out.collect()
}

fn count_each<'a>(values: impl Iterator<Item = &'a String>) -> BTreeMap<String, u64> {
    let mut counts = BTreeMap::new();
    for value in values {
        *counts.entry(value.clone()).or_default() += 1;
    }
    counts
}

fn median(mut numbers: Vec<f64>) -> Option<f64> {
    numbers.sort_by(f64::total_cmp);
    let middle = numbers.len() / 2;
    match numbers.len() % 2 {
        1 => numbers.get(middle).copied(),
        _ => Some((numbers.get(middle.checked_sub(1)?)? + numbers.get(middle)?) / 2.0),
    }
}

#[cfg(test)]
mod tests {
    use super::super::cells::{Cell, NamedPlan};
    use super::*;

    fn row(bug: Option<&'static str>) -> Row {
        Row {
            bug: bug.map(|name| SeededBug {
                name,
                breaks: "LIN",
            }),
            plan: NamedPlan {
                name: "plan".to_owned(),
                path: "plan.toml".into(),
            },
        }
    }

    fn result(verdict: Verdict, broken: &[&str], found_after_s: Option<f64>) -> CellResult {
        CellResult {
            verdict: Some(verdict),
            broken: broken.iter().map(|&id| id.to_owned()).collect(),
            found_after_s,
            reason: String::new(),
        }
    }

    fn matrix(cells: &[(Option<&'static str>, Option<CellResult>)]) -> Matrix {
        let mut rows: Vec<Row> = Vec::new();
        for (bug, _) in cells {
            if !rows.contains(&row(*bug)) {
                rows.push(row(*bug));
            }
        }
        let done: Vec<FinishedCell> = cells
            .iter()
            .map(|(bug, result)| {
                let (row, number) = (row(*bug), 0);
                (Cell { row, number }, result.clone())
            })
            .collect();
        let table = Table {
            format: 1,
            bugs: BTreeMap::new(),
        };
        Matrix::of(&table, &rows, &done)
    }

    #[test]
    fn bug_is_found_if_any_run_violates_its_invariant() {
        let found = || Some(result(Verdict::Violated, &["LIN", "DUR"], Some(4.0)));
        let other = || Some(result(Verdict::Violated, &["DUR"], None));
        let late = || Some(result(Verdict::Violated, &["LIN"], Some(7.0)));
        let undecided = || Some(result(Verdict::Inconclusive, &[], None));
        let clean = || Some(result(Verdict::Valid, &[], None));

        let all = matrix(&[
            (Some("a"), found()),
            (Some("a"), other()),
            (Some("a"), late()),
            (Some("b"), late()),
            (None, clean()),
        ]);
        assert_eq!(all.verdict, Verdict::Valid);
        let a = &all.bugs[0];
        assert_eq!((a.found, a.runs, a.median_s), (2, 3, Some(5.5)));
        assert_eq!(a.beside, BTreeMap::from([("DUR".to_owned(), 2)]));
        assert_eq!((all.median_s, all.slowest_s), (Some(6.25), Some(7.0)));

        let verdict = |cells: &[_]| matrix(cells).verdict;
        assert_eq!(verdict(&[(Some("a"), other())]), Verdict::Violated);
        assert_eq!(verdict(&[(Some("a"), clean())]), Verdict::Violated);
        assert_eq!(verdict(&[(Some("a"), undecided())]), Verdict::Inconclusive);
        assert_eq!(
            verdict(&[(Some("a"), undecided()), (Some("a"), clean())]),
            Verdict::Violated
        );
        assert_eq!(verdict(&[(None, undecided())]), Verdict::Inconclusive);
        assert_eq!(
            verdict(&[(None, other()), (None, undecided())]),
            Verdict::Violated
        );
        assert_eq!(
            verdict(&[(Some("a"), found()), (None, None)]),
            Verdict::Inconclusive
        );
    }
}
