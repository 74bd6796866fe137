//! The pages of the manual, and the shell commands on them.

mod generated;
mod not_run;

use std::path::{Path, PathBuf};
use std::process::Command;

pub use self::generated::check_generated;
pub use self::not_run::NOT_RUN;
use crate::root;

/// Returns the path and text of each page of the manual. Paths are relative to the repository root.
pub fn pages() -> Vec<(PathBuf, String)> {
    let entries = std::fs::read_dir(root().join("docs")).expect("the docs directory");
    let names = entries.map(|entry| entry.expect("a readable directory").file_name());
    let mut paths: Vec<_> = names.map(|name| Path::new("docs").join(name)).collect();
    paths.push("README.md".into());
    paths.push("CONTRIBUTING.md".into());
    paths.push("checker/elle-rs/README.md".into());
    paths.push("node/README.md".into());
    paths.retain(|path| path.extension().is_some_and(|ext| ext == "md"));
    paths.sort();
    let read = |path: PathBuf| {
        let text = std::fs::read_to_string(root().join(&path)).expect("a page is text");
        (path, text)
    };
    paths.into_iter().map(read).collect()
}

/// A fenced code block on a page.
pub struct Block<'a> {
    pub language: &'a str,
    pub lines: Vec<&'a str>,
}

pub fn blocks(page: &str) -> Vec<Block<'_>> {
    let mut blocks: Vec<Block<'_>> = Vec::new();
    let mut is_open = false;
    for line in page.lines() {
        match line.strip_prefix("```") {
            Some(language) if !is_open => blocks.push(Block {
                language,
                lines: Vec::new(),
            }),
            Some(_) => {}
            None if is_open => blocks.last_mut().expect("a block").lines.push(line),
            None => continue,
        }
        is_open ^= line.starts_with("```");
    }
    blocks
}

/// A command on a page, and its expected exit code.
#[derive(Debug)]
pub struct Shown {
    pub text: String,
    pub code: i32,
}

/// Returns the commands of a page in order. A command may span several lines.
pub fn commands(page: &str) -> Vec<Shown> {
    let mut shown = Vec::new();
    for block in blocks(page).iter().filter(|block| block.language == "sh") {
        let mut text = String::new();
        let mut code = 0;
        for line in &block.lines {
            let (line, comment) = line.split_once(" # ").unwrap_or((line, ""));
            if let Some((_, number)) = comment.split_once("exit code ") {
                let digits = number.split(|ch: char| !ch.is_ascii_digit()).next();
                code = digits
                    .and_then(|digits| digits.parse().ok())
                    .expect("a code");
            }
            let continues = text.ends_with(' ');
            text += if continues {
                line.trim()
            } else {
                line.trim_end()
            };
            if let Some(continued) = text.strip_suffix('\\') {
                text = continued.trim_end().to_owned() + " ";
            } else if is_complete(&text) {
                shown.push(Shown {
                    text: std::mem::take(&mut text),
                    code: std::mem::take(&mut code),
                });
            } else {
                text.push('\n');
            }
        }
        assert_eq!(text, "", "the block ends in an incomplete command");
    }
    shown.retain(|command| !command.text.trim().is_empty());
    shown
}

fn is_complete(text: &str) -> bool {
    let parsed = Command::new("sh").args(["-n", "-c", text]).output();
    parsed.expect("a shell").status.success()
}
