//! Builds revisions of the store's source on demand.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, ensure};
use keyquake_results::shell_quote;

/// Returns the revisions after `good` up to and including `bad`, oldest first, from the repository in the current
/// directory.
pub fn revisions(good: &str, bad: &str) -> anyhow::Result<Vec<String>> {
    let range = format!("{good}..{bad}");
    let list = ["rev-list", "--reverse", "--ancestry-path", &range, "--"];
    let git = Command::new("git").args(list).output();
    let git = git.context("failed to run git to list the revisions")?;
    ensure!(
        git.status.success(),
        "git failed to list the revisions {range}: {}",
        String::from_utf8_lossy(&git.stderr).trim()
    );
    let text = String::from_utf8_lossy(&git.stdout);
    let all: Vec<String> = text.lines().map(str::to_owned).collect();
    ensure!(
        !all.is_empty(),
        "there are no revisions on the ancestry path from {good} to {bad}"
    );
    Ok(all)
}

/// Builds a revision with the user's command, unless it is already built. Returns `None` if the build fails.
pub fn build(command: &str, revision: &str, dir: &Path) -> anyhow::Result<Option<PathBuf>> {
    let binary = dir.join(revision);
    if binary.is_file() {
        return Ok(Some(binary));
    }
    fs::create_dir_all(dir).with_context(|| format!("failed to create {}", dir.display()))?;
    let command = command
        .replace("{rev}", revision)
        .replace("{out}", &shell_quote(binary.as_os_str()));
    // Redirect the build's output, so that it does not mix with the result on stdout.
    let built = Command::new("sh")
        .args(["-c", &format!("exec >&2; {command}")])
        .status()
        .context("failed to run sh to build the revision")?;
    Ok((built.success() && binary.is_file()).then_some(binary))
}
