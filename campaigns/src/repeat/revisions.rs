//! Builds of revisions of the store's source, made when they are needed.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, ensure};
use keyquake_results::shell_word;

/// The revisions after `good` up to `bad`, oldest first, in the repository of the current folder.
pub fn revisions(good: &str, bad: &str) -> anyhow::Result<Vec<String>> {
    let range = format!("{good}..{bad}");
    let list = ["rev-list", "--reverse", "--ancestry-path", &range, "--"];
    let git = Command::new("git").args(list).output();
    let git = git.context("failed to start git, which lists the revisions")?;
    ensure!(
        git.status.success(),
        "git can't list the revisions {range}: {}",
        String::from_utf8_lossy(&git.stderr).trim()
    );
    let text = String::from_utf8_lossy(&git.stdout);
    let all: Vec<String> = text.lines().map(str::to_owned).collect();
    ensure!(
        !all.is_empty(),
        "there is no revision after {good} that leads to {bad}"
    );
    Ok(all)
}

/// Builds a revision by the user's command, unless it was built before; `None` if that fails.
pub fn build(command: &str, revision: &str, folder: &Path) -> anyhow::Result<Option<PathBuf>> {
    let program = folder.join(revision);
    if program.is_file() {
        return Ok(Some(program));
    }
    fs::create_dir_all(folder).with_context(|| format!("failed to make {}", folder.display()))?;
    let command = command
        .replace("{rev}", revision)
        .replace("{out}", &shell_word(program.as_os_str()));
    // Its output must not mix with the answer on standard output.
    let built = Command::new("sh")
        .args(["-c", &format!("exec >&2; {command}")])
        .status()
        .context("failed to start sh, which builds the revision")?;
    Ok((built.success() && program.is_file()).then_some(program))
}
