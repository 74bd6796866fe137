//! Writes plans to files, each with a comment that describes its finding.

use std::fs::OpenOptions;
use std::io::Write;
use std::path::Path;

use anyhow::Context;
use keyquake_plan::Plan;

pub fn as_comment(text: &str) -> String {
    let lines = text.split('\n');
    lines
        .map(|line| format!("# {line}").trim_end().to_owned() + "\n")
        .collect()
}

/// Writes a plan to a new file. Fails if the file exists.
pub fn write_new(path: &Path, comment: &str, plan: &Plan) -> anyhow::Result<()> {
    let failed = || {
        format!(
            "failed to write {}; choose a different file name",
            path.display()
        )
    };
    let text = format!("{comment}\n{}", plan.to_toml()?);
    let file = OpenOptions::new().write(true).create_new(true).open(path);
    file.with_context(failed)?
        .write_all(text.as_bytes())
        .with_context(failed)
}

pub fn run_all_on(plan: &mut Plan, release: &str) {
    release.clone_into(&mut plan.cluster.release);
    plan.cluster.releases.clear();
}
