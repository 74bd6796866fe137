//! Resolves the paths in users' files and arguments, where no shell has expanded the home directory.

use std::path::{Path, PathBuf};

use nix::unistd::User;

/// Expands a leading `~`, `~USER` or `$HOME`. As in a shell, the name of an unknown user is not expanded.
pub fn expand(path: impl AsRef<Path>) -> PathBuf {
    let mut components = path.as_ref().iter();
    match components.next().and_then(|first| home(first.to_str()?)) {
        Some(mut expanded) => {
            expanded.extend(components);
            expanded
        }
        None => path.as_ref().to_owned(),
    }
}

/// Resolves a path that was read from a file in `dir`.
pub fn resolve(dir: &Path, path: impl AsRef<Path>) -> PathBuf {
    dir.join(expand(path))
}

fn home(component: &str) -> Option<PathBuf> {
    if ["~", "$HOME", "${HOME}"].contains(&component) {
        // Bash also falls back to the root directory.
        return Some(std::env::home_dir().unwrap_or_else(|| "/".into()));
    }
    Some(User::from_name(component.strip_prefix('~')?).ok()??.dir)
}
