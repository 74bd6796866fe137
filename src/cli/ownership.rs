//! Rejects a configuration file that another user controls, as git does with repositories.
//!
//! This matters because the file names a binary that `keyquake run` executes, often as root, and keyquake searches
//! every parent directory for the file.

use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::process::Command;
use std::{env, io};

use anyhow::{Context, bail};
use nix::unistd::Uid;

/// Fails if another user owns the file, its directory, or a symbolic link to either, unless git trusts `repository`.
pub fn check(file: &Path, repository: &Path) -> anyhow::Result<()> {
    let user = Uid::effective();
    let invoker = env::var("SUDO_UID").ok().filter(|_| user.is_root());
    let mut trusted = vec![0, user.as_raw()];
    trusted.extend(invoker.and_then(|uid| uid.parse::<u32>().ok()));

    let foreign = foreign_owner(file, &trusted)
        .with_context(|| format!("failed to read {}", file.display()))?;
    if let Some((path, owner)) = foreign
        && !is_safe_directory(repository)
    {
        bail!(
            "{} belongs to another user (uid {owner}), who could use it to make keyquake run any binary. If you \
             trust it, run: git config --global --add safe.directory {}",
            path.display(),
            repository.display()
        );
    }
    Ok(())
}

/// Returns the file or its directory, together with its owner, if that owner is not one of the `trusted` users.
fn foreign_owner<'a>(file: &'a Path, trusted: &[u32]) -> io::Result<Option<(&'a Path, u32)>> {
    for path in file.ancestors().take(2) {
        for owner in [path.symlink_metadata()?.uid(), path.metadata()?.uid()] {
            if !trusted.contains(&owner) {
                return Ok(Some((path, owner)));
            }
        }
    }
    Ok(None)
}

/// Returns whether git's `safe.directory` setting lists the directory. The repository's own git configuration is
/// ignored.
fn is_safe_directory(directory: &Path) -> bool {
    let mut listed = String::new();
    for scope in ["--system", "--global"] {
        let output = Command::new("git")
            .args([
                "config",
                scope,
                "--includes",
                "--path",
                "--get-all",
                "safe.directory",
            ])
            .current_dir("/")
            .output();
        if let Ok(output) = output {
            listed += &String::from_utf8_lossy(&output.stdout);
        }
    }
    is_listed(directory, &listed)
}

fn is_listed(directory: &Path, entries: &str) -> bool {
    // An empty entry resets the list.
    let mut entries = entries.lines().rev().take_while(|entry| !entry.is_empty());
    entries.any(|entry| match entry.strip_suffix("/*") {
        Some(parent) => directory.starts_with(parent),
        None => entry == "*" || directory == Path::new(entry),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn detects_file_of_another_user() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("keyquake.toml");
        std::fs::write(&file, "").unwrap();
        let user = Uid::effective().as_raw();
        assert_eq!(foreign_owner(&file, &[user]).unwrap(), None);
        assert_eq!(
            foreign_owner(&file, &[user + 1]).unwrap(),
            Some((&*file, user))
        );
    }

    #[test]
    fn entries_match_as_in_git() {
        let is_listed = |entries| is_listed(Path::new("/srv/ci/store"), entries);
        for entries in ["/srv/ci/store\n", "/other\n*\n", "/srv/*\n", "\n*\n"] {
            assert!(is_listed(entries), "{entries}");
        }
        for entries in ["", "/srv/ci\n", "/srv/c/*\n", "*\n\n/other\n"] {
            assert!(!is_listed(entries), "{entries}");
        }
    }
}
