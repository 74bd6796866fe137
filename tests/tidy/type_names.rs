//! Checks that the name of a public type has only one meaning in the workspace.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

/// The type names that may be reused, each with the reason.
const SHARED_NAMES: [(&str, &str); 1] =
    [("Entry", "the `raft` crate uses this name for log entries")];

/// The published library. It may reuse a name in several modules, because its API is stable.
const API: &str = "checker/elle-rs";

/// Returns an error for each public type name that is defined twice in one crate, or in more than two crates.
pub fn shared_names(files: &[(PathBuf, String)]) -> Vec<String> {
    let mut locations: BTreeMap<&str, BTreeMap<String, Vec<&Path>>> = BTreeMap::new();
    for (path, text) in files {
        let path_text = format!("/{}", path.display());
        let Some((package, _)) = path_text.split_once("/src/") else {
            continue;
        };
        // The names of helpers in unit tests are not restricted.
        let source = text.split("#[cfg(test)]").next().unwrap_or_default();
        let public = source
            .lines()
            .filter(|line| line.trim_start().starts_with("pub "));
        for name in public.filter_map(defined_type) {
            let of_name = locations.entry(name).or_default();
            let package = package.trim_start_matches('/').to_owned();
            of_name.entry(package).or_default().push(path);
        }
    }
    let excepted: BTreeSet<&str> = SHARED_NAMES.iter().map(|(name, _)| *name).collect();
    let mut complaints = Vec::new();
    for (name, packages) in locations {
        let repeated = packages
            .iter()
            .any(|(package, paths)| package != API && paths.len() > 1);
        if !excepted.contains(name) && (repeated || packages.len() > 2) {
            let paths: Vec<_> = packages
                .values()
                .flatten()
                .map(|path| path.display().to_string())
                .collect();
            complaints.push(format!(
                "`{name}` has several meanings: {}",
                paths.join(", ")
            ));
        }
    }
    complaints
}

/// Returns the name of the type that a line defines.
fn defined_type(line: &str) -> Option<&str> {
    let is_modifier = |word: &&str| word.starts_with("pub") || *word == "unsafe";
    let mut words = line.split_whitespace().skip_while(is_modifier);
    let (kind, rest) = (words.next()?, words.next()?);
    let end = rest.find(|ch: char| !ch.is_alphanumeric() && ch != '_');
    let is_type = ["struct", "enum", "trait", "type"].contains(&kind);
    is_type.then_some(&rest[..end.unwrap_or(rest.len())])
}

#[test]
fn type_names_with_several_meanings_are_found() {
    let found = |paths: &[&str], text: &str| {
        let files = paths.iter().map(|path| (path.into(), text.to_owned()));
        shared_names(&files.collect::<Vec<_>>()).len()
    };
    let public = "pub struct Outcome {";
    assert_eq!(found(&["a/src/lib.rs", "a/src/b.rs"], public), 1);
    assert_eq!(found(&["a/src/lib.rs", "b/src/lib.rs"], public), 0);
    let three = ["a/src/lib.rs", "b/src/lib.rs", "src/main.rs"];
    assert_eq!(found(&three, public), 1);
    assert_eq!(found(&three, "pub enum Entry {"), 0);
    assert_eq!(
        found(&three, "pub(crate) struct Outcome;\nstruct Outcome;"),
        0
    );
    assert_eq!(found(&["a/src/lib.rs", "a/tests/b.rs"], public), 0);
}
