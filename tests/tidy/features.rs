//! Checks that the binary and the tests enable the same features of their dependencies. Otherwise, Cargo would
//! compile those dependencies twice.

use std::collections::BTreeSet;
use std::process::Command;

use super::{assert_none, root};

/// Returns each dependency with its features, as `cargo tree` lists them with these extra arguments.
fn dependencies(of: &[&str]) -> BTreeSet<String> {
    let listing = Command::new(env!("CARGO"))
        .args(["tree", "--offline", "--locked"])
        .args(["--prefix", "none", "--format", "{p} {f}"])
        .args(of)
        .current_dir(root())
        .output()
        .expect("cargo lists the dependencies");
    let stderr = String::from_utf8_lossy(&listing.stderr);
    assert!(listing.status.success(), "cargo tree failed: {stderr}");
    let listing = String::from_utf8(listing.stdout).expect("names are UTF-8");
    // Cargo marks a package whose dependencies it has already listed.
    listing
        .lines()
        .map(|line| line.trim_end_matches(" (*)").to_owned())
        .collect()
}

#[test]
fn binary_and_tests_share_one_build() {
    let binary_deps = dependencies(&["--edges", "normal,build"]);
    let of_tests = dependencies(&["--edges", "normal,build,dev", "--workspace"]);
    assert!(binary_deps.len() > 100, "{binary_deps:?}");
    let differ = binary_deps.difference(&of_tests);
    assert_none(
        differ
            .map(|one| {
                format!("the tests enable more features of this dependency; add them to Cargo.toml: {one}")
            })
            .collect(),
    );
}
