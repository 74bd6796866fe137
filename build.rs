//! Gives `keyquake --version` the commit that the program is built from, and selects how it is linked.

use std::env;
use std::fs;
use std::path::Path;
use std::process::Command;

fn main() {
    // The program is built again only if one of these has changed, so the commit is that of its sources.
    println!("cargo::rerun-if-changed=build.rs");
    println!("cargo::rerun-if-changed=Cargo.lock");
    watch_sources(Path::new("."), 3);

    let release = env!("CARGO_PKG_VERSION");
    // A copy of the sources in another repository has no commit of its own.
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

/// Names each `src` folder to cargo, down to this depth.
fn watch_sources(folder: &Path, depth: u8) {
    let entries = fs::read_dir(folder).into_iter().flatten().flatten();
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

/// What git prints, if it is there and knows this folder.
fn git(words: &[&str]) -> Option<String> {
    let output = Command::new("git")
        .env("GIT_OPTIONAL_LOCKS", "0")
        .args(words)
        .output()
        .ok()
        .filter(|output| output.status.success())?;
    Some(String::from_utf8_lossy(&output.stdout).trim().to_owned())
}
