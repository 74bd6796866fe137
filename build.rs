//! Embeds the git commit in `keyquake --version`, and selects how the binary is linked.

use std::env;
use std::fs;
use std::path::Path;
use std::process::Command;

fn main() {
    // This script reruns only when a source file changes, so the embedded commit is the one that the binary was built
    // from.
    println!("cargo::rerun-if-changed=build.rs");
    println!("cargo::rerun-if-changed=Cargo.lock");
    watch_sources(Path::new("."), 3);

    let release = env!("CARGO_PKG_VERSION");
    // Use the commit only if this package is the root of the repository. If the sources were copied into another
    // repository, its commit does not identify them.
    let commit = git(&["rev-parse", "--show-prefix"])
        .filter(String::is_empty)
        .and_then(|_| git(&["rev-parse", "--short=10", "HEAD"]));
    let changes = git(&["status", "--porcelain", "--untracked-files=no"]);
    let version = match (commit, changes) {
        (Some(commit), Some(changes)) if changes.is_empty() => format!("{release} ({commit})"),
        (Some(commit), _) => format!("{release} ({commit}, changed)"),
        (None, _) => release.to_owned(),
    };
    println!("cargo::rustc-env=KEYQUAKE_VERSION={version}");

    avoid_relocations();
}

/// Links an unoptimized build at a fixed address. As a position-independent executable it has about 200,000
/// relocations, which take most of its startup time. Optimized builds, including all packages, keep ASLR.
fn avoid_relocations() {
    let variable = |name| env::var(name).unwrap_or_default();
    // `-no-pie` conflicts with the `-static-pie` of a static build.
    let is_dynamic = variable("CARGO_CFG_TARGET_ENV") == "gnu"
        && !variable("CARGO_CFG_TARGET_FEATURE").contains("crt-static");
    if is_dynamic && variable("OPT_LEVEL") == "0" {
        println!("cargo::rustc-link-arg-bins=-no-pie");
    }
}

/// Makes cargo watch every `src` directory, searching at most `depth` levels down.
fn watch_sources(dir: &Path, depth: u8) {
    let entries = fs::read_dir(dir).into_iter().flatten().flatten();
    for path in entries
        .map(|entry| entry.path())
        .filter(|path| path.is_dir())
    {
        match path.file_name().and_then(|name| name.to_str()) {
            Some("src") => println!("cargo::rerun-if-changed={}", path.display()),
            Some("target") | None => {}
            Some(name) if depth == 0 || name.starts_with('.') => {}
            Some(_) => watch_sources(&path, depth - 1),
        }
    }
}

/// Runs git and returns its output, or `None` if git is not installed or fails.
fn git(args: &[&str]) -> Option<String> {
    let output = Command::new("git")
        .env("GIT_OPTIONAL_LOCKS", "0")
        .args(args)
        .output()
        .ok()
        .filter(|output| output.status.success())?;
    Some(String::from_utf8_lossy(&output.stdout).trim().to_owned())
}
