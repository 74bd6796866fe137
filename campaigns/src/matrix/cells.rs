//! The cells of the detection matrix. Each cell is one run of a plan, with or without a seeded bug.

use std::collections::BTreeSet;
use std::fmt;
use std::path::{Path, PathBuf};

use anyhow::ensure;
use keyquake_node::bugs;
use keyquake_plan::{Plan, names};
use keyquake_trials::engine::Trial;

use super::table::Table;

/// A plan with its name in the matrix.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct NamedPlan {
    pub name: String,
    pub path: PathBuf,
}

impl NamedPlan {
    fn new(dir: &Path, path: &Path) -> NamedPlan {
        let below = path.strip_prefix(dir).unwrap_or(path);
        let name = below.with_extension("").display().to_string();
        let path = path.to_owned();
        NamedPlan { name, path }
    }
}

/// A row of the matrix: a plan, and the seeded bug to enable, if any.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Row {
    /// The bug to enable. If it is `None`, the run must be valid.
    pub bug: Option<SeededBug>,
    pub plan: NamedPlan,
}

/// A seeded bug, and the invariant that it violates.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SeededBug {
    pub name: &'static str,
    pub breaks: &'static str,
}

/// One run of a plan, with or without a seeded bug.
#[derive(Clone, Debug)]
pub struct Cell {
    pub row: Row,
    pub number: u32,
}

impl Cell {
    /// Returns the cell's key in the ledger, which is also the name of its directory.
    pub fn key(&self) -> String {
        let bug = self.row.bug.as_ref().map_or("clean", |bug| bug.name);
        let plan = self.row.plan.name.replace(['/', '\\'], ".");
        format!("{plan}@{bug}@{}", self.number)
    }
}

impl fmt::Display for Cell {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (plan, number) = (&self.row.plan.name, self.number + 1);
        match &self.row.bug {
            Some(bug) => write!(f, "{} under {plan}, run {number}", bug.name),
            None => write!(f, "{plan} without a seeded bug, run {number}"),
        }
    }
}

/// The seeded bugs and plans that the user selected from `docs/matrix.toml` or another table file.
pub struct RowSelection<'a> {
    /// The path of the table file. Plan paths in the table are relative to the file's directory.
    pub table: &'a Path,
    /// The bugs to run. An empty list selects all bugs.
    pub bugs: &'a [String],
    /// The plans to run. An empty list selects the plans in the table.
    pub plans: &'a [PathBuf],
    /// Whether each plan also runs without a bug.
    pub clean: bool,
}

/// Returns the selected rows of the matrix. Rows with a seeded bug come first, in the order of the bug catalogue,
/// followed by rows without one.
pub fn rows(table: &Table, selection: &RowSelection<'_>) -> anyhow::Result<Vec<Row>> {
    for bug in selection.bugs {
        let entry = table.bugs.get(bug).ok_or_else(|| {
            let known: Vec<_> = table.bugs.keys().map(String::as_str).collect();
            let error =
                format!("there is no bug {bug}; run `keyquake bugs` to list the seeded bugs");
            names::unknown(error, bug, &known)
        })?;
        if let Some(why) = entry
            .unreachable
            .as_ref()
            .filter(|_| selection.plans.is_empty())
        {
            anyhow::bail!("no plan can detect {bug}: {why}");
        }
    }
    let dir = selection.table.parent().unwrap_or(Path::new(""));
    let given: Vec<_> = selection
        .plans
        .iter()
        .map(|plan| NamedPlan::new(dir, plan))
        .collect();
    let mut rows = Vec::new();
    for info in bugs::catalogue() {
        let named = selection.bugs.iter().any(|bug| bug == info.name);
        if !named && !selection.bugs.is_empty() {
            continue;
        }
        // Indexing cannot fail, because a parsed table has every bug in the catalogue.
        let own: Vec<_> = table.bugs[info.name]
            .plans
            .iter()
            .map(|plan| NamedPlan::new(dir, &dir.join(plan)))
            .collect();
        let plans = match (named, given.is_empty()) {
            (_, true) => own,
            (true, false) => given.clone(),
            (false, false) => own.into_iter().filter(|p| given.contains(p)).collect(),
        };
        let (name, breaks) = (info.name, info.breaks);
        let bug = Some(SeededBug { name, breaks });
        rows.extend(plans.into_iter().map(|plan| Row { bug, plan }));
    }
    if selection.clean {
        let plans: BTreeSet<NamedPlan> = rows.iter().map(|row| row.plan.clone()).collect();
        let plans = plans.into_iter().chain(given).collect::<BTreeSet<_>>();
        rows.extend(plans.into_iter().map(|plan| Row { bug: None, plan }));
    }
    ensure!(
        !rows.is_empty(),
        "no seeded bug is assigned to these plans; select one with --bug, or pass --clean to run them without bugs"
    );
    Ok(rows)
}

/// Returns `runs` trials for each row. Every row runs once before any row runs again, so that early results cover all
/// rows.
pub fn cells(rows: &[Row], runs: u32) -> anyhow::Result<Vec<Trial<Cell>>> {
    let mut cells = Vec::new();
    for number in 0..runs {
        for row in rows {
            let mut plan = Plan::read(&row.plan.path)?;
            ensure!(
                plan.cluster.bugs.is_empty(),
                "the plan {} enables a seeded bug; remove `bugs`, because the matrix sets it",
                row.plan.path.display()
            );
            plan.cluster.bugs = row.bug.iter().map(|bug| bug.name.to_owned()).collect();
            // Each run of a row uses a different seed.
            plan.seed += u64::from(number);
            let row = row.clone();
            cells.push(Trial {
                plan,
                about: Cell { row, number },
            });
        }
    }
    Ok(cells)
}
