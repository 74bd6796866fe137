//! Writes plans to files, each with a comment that describes its finding.

use std::fs::OpenOptions;
use std::io::Write;
use std::path::Path;

use anyhow::Context;
use keyquake_plan::Plan;
use keyquake_results::escape::visible;

pub fn as_comment(text: &str) -> String {
    // TOML forbids control characters in comments.
    let text = visible(text);
    let lines = text.split('\n');
    lines
        .map(|line| format!("# {line}").trim_end().to_owned() + "\n")
        .collect()
}

/// Writes a plan to a new file, and creates its directory. Fails if the file exists.
pub fn write_new(path: &Path, comment: &str, plan: &Plan) -> anyhow::Result<()> {
    let failed = || {
        format!(
            "failed to write {}; choose a different file name",
            path.display()
        )
    };
    let text = format!("{comment}\n{}", plan.to_toml()?);
    if let Some(dir) = path.parent() {
        std::fs::create_dir_all(dir).with_context(failed)?;
    }
    let file = OpenOptions::new().write(true).create_new(true).open(path);
    file.with_context(failed)?
        .write_all(text.as_bytes())
        .with_context(failed)
}

pub fn run_all_on(plan: &mut Plan, release: &str) {
    release.clone_into(&mut plan.cluster.release);
    plan.cluster.releases.clear();
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn store_text_stays_a_comment() {
        let comment = as_comment("\x1b[31mpanic\0\rseed = 1\nseed = 2\x7f");
        assert!(comment.parse::<toml::Table>().unwrap().is_empty());
    }
}
