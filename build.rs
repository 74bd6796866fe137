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
    let commit = output("git", &["rev-parse", "--show-prefix"])
        .filter(String::is_empty)
        .and_then(|_| output("git", &["rev-parse", "--short=10", "HEAD"]));
    let changes = output("git", &["status", "--porcelain", "--untracked-files=no"]);
    let version = match (commit, changes) {
        (Some(commit), Some(changes)) if changes.is_empty() => format!("{release} ({commit})"),
        (Some(commit), _) => format!("{release} ({commit}, changed)"),
        (None, _) => release.to_owned(),
    };
    println!("cargo::rustc-env=KEYQUAKE_VERSION={version}");

    reduce_relocations();
}

/// A position-independent executable has over 100,000 relocations. They take most of the startup time of an unoptimized
/// build, which is therefore linked at a fixed address. Optimized builds keep ASLR, and pack them, which saves 3 MB.
fn reduce_relocations() {
    let variable = |name| env::var(name).unwrap_or_default();
    if variable("CARGO_CFG_TARGET_ENV") != "gnu" {
        return;
    }
    // `-no-pie` conflicts with the `-static-pie` of a static build.
    if variable("OPT_LEVEL") == "0" && !variable("CARGO_CFG_TARGET_FEATURE").contains("crt-static")
    {
        println!("cargo::rustc-link-arg-bins=-no-pie");
    } else if variable("HOST") == variable("TARGET") && glibc_version() >= Some((2, 36)) {
        println!("cargo::rustc-link-arg-bins=-Wl,-z,pack-relative-relocs");
    }
}

fn glibc_version() -> Option<(u32, u32)> {
    let text = output("getconf", &["GNU_LIBC_VERSION"])?;
    let mut numbers = text.strip_prefix("glibc ")?.split('.').map(str::parse);
    Some((numbers.next()?.ok()?, numbers.next()?.ok()?))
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

/// Runs a command and returns its output, or `None` if it is not installed or fails.
fn output(command: &str, args: &[&str]) -> Option<String> {
    let output = Command::new(command)
        .env("GIT_OPTIONAL_LOCKS", "0")
        .args(args)
        .output()
        .ok()
        .filter(|output| output.status.success())?;
    Some(String::from_utf8_lossy(&output.stdout).trim().to_owned())
}
