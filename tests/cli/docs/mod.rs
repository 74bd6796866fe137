//! Checks that the commands, options and generated tables of the manual match the binary.

mod commands;
mod reasons;
mod tables;

use keyquake_test_support::manual::pages;
use keyquake_test_support::root;

/// Returns the anchor that GitHub generates for a heading.
fn anchor(heading: &str) -> String {
    let text = heading.trim_start_matches('#').trim().to_lowercase();
    let is_kept = |ch: &char| ch.is_alphanumeric() || " -_".contains(*ch);
    text.chars()
        .filter(is_kept)
        .collect::<String>()
        .replace(' ', "-")
}
