//! The seeded bugs and their plans, as `docs/matrix.toml` lists them.

use std::fs;

use crate::root;

/// A seeded bug and one plan that exposes it.
#[derive(Clone, Debug)]
pub struct Row {
    pub bug: String,
    /// The ID of the invariant that the bug violates.
    pub breaks: String,
    /// The path of the plan, relative to `docs`.
    pub plan: String,
}

/// Returns one row for each bug and plan, sorted by bug.
pub fn rows() -> Vec<Row> {
    let text = fs::read_to_string(root().join("docs/matrix.toml")).expect("the table");
    let table: toml::Table = text.parse().expect("TOML");
    let mut rows = Vec::new();
    for (bug, entry) in table["bugs"].as_table().expect("bugs") {
        let plans = entry.get("plans").and_then(toml::Value::as_array);
        rows.extend(plans.into_iter().flatten().map(|plan| Row {
            bug: bug.clone(),
            breaks: entry["breaks"].as_str().expect("an invariant").to_owned(),
            plan: plan.as_str().expect("a path").to_owned(),
        }));
    }
    rows
}

/// Returns the sorted paths of the plans in `dir`. All paths are relative to `docs`.
pub fn plans_in(dir: &str) -> Vec<String> {
    let mut plans: Vec<String> = fs::read_dir(root().join("docs").join(dir))
        .expect("the directory of plans")
        .map(|entry| format!("{dir}/{}", entry.expect("an entry").file_name().display()))
        .collect();
    plans.sort();
    plans
}
