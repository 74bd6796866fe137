//! Locates the keyquake binary, which contains the reference store and the commands for store files.

use std::path::{Path, PathBuf};
use std::sync::LazyLock;

/// Returns the path of this binary. It is read once, because the kernel reports another path if the file is replaced.
pub fn own_binary() -> &'static Path {
    static PATH: LazyLock<PathBuf> =
        LazyLock::new(|| std::env::current_exe().unwrap_or_else(|_| "keyquake".into()));
    &PATH
}
