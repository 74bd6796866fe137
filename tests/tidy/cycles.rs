//! Finds import cycles of any length within a crate.
//!
//! Two graphs are checked: imports between files, and imports between sibling modules, where a directory includes all
//! its files. An import is attributed to the file that defines the item, even if it goes through a re-export. Imports
//! between a module and its own descendants are ignored.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

/// The path of a module within its crate, such as `["txn", "schedule"]`.
type Module = Vec<String>;

/// The direct imports of each module.
type Imports<'a> = BTreeMap<&'a [String], BTreeSet<&'a [String]>>;

/// Returns the groups of modules that import each other. A module is named by its path, without `.rs` or `/mod.rs`.
pub fn cycles(files: &[(PathBuf, String)]) -> BTreeSet<Vec<String>> {
    let mut crates: BTreeMap<PathBuf, BTreeMap<Module, &str>> = BTreeMap::new();
    for (path, text) in files.iter().filter(|(path, _)| !path.ends_with("tests.rs")) {
        if let Some((root, module)) = place(path) {
            let modules = crates.entry(root).or_default();
            modules.insert(module, without_tests(text));
        }
    }
    let mut cycles = BTreeSet::new();
    for (root, modules) in &crates {
        let name = |module: &[String]| format!("{}/{}", root.display(), module.join("/"));
        for imports in import_graphs(modules) {
            let reached: Imports = imports
                .keys()
                .map(|module| (*module, reachable(&imports, module)))
                .collect();
            for (module, others) in &reached {
                let leads_back =
                    |other: &&[String]| reached.get(other).is_some_and(|all| all.contains(module));
                cycles.insert(
                    others
                        .iter()
                        .copied()
                        .filter(leads_back)
                        .map(name)
                        .collect::<Vec<_>>(),
                );
            }
        }
    }
    cycles.retain(|cycle| !cycle.is_empty());
    cycles
}

/// Returns the imports between files, and those between sibling modules.
fn import_graphs<'a>(modules: &'a BTreeMap<Module, &str>) -> [Imports<'a>; 2] {
    let uses = modules
        .iter()
        .map(|(module, text)| (module, uses(module, text)))
        .collect();
    let (mut files, mut siblings) = (Imports::new(), Imports::new());
    for (from, text) in modules {
        for path in paths(from, text) {
            let Some(to) = defining_file(&uses, &path) else {
                continue;
            };
            // Find the depth at which the two module paths diverge. There is none if one module contains the other.
            if let Some(depth) = from.iter().zip(to).position(|(one, other)| one != other) {
                files.entry(from).or_default().insert(to);
                siblings
                    .entry(&from[..=depth])
                    .or_default()
                    .insert(&to[..=depth]);
            }
        }
    }
    [files, siblings]
}

/// Returns all modules that a module imports, directly or indirectly.
fn reachable<'a>(imports: &Imports<'a>, from: &'a [String]) -> BTreeSet<&'a [String]> {
    let mut reached = BTreeSet::new();
    let mut open = vec![from];
    while let Some(module) = open.pop() {
        let direct = imports.get(module).into_iter().flatten().copied();
        open.extend(direct.filter(|other| reached.insert(*other)));
    }
    reached
}

/// Returns the `src` directory of a file's crate, and the path of the module that the file defines.
fn place(path: &Path) -> Option<(PathBuf, Module)> {
    let components: Vec<&str> = path
        .iter()
        .filter_map(|component| component.to_str())
        .collect();
    let src = components
        .iter()
        .position(|&component| component == "src")?;
    let mut module: Module = components[src + 1..]
        .iter()
        .map(|&component| component.to_owned())
        .collect();
    let file = module.pop()?.strip_suffix(".rs")?.to_owned();
    if !["lib", "main", "mod"].contains(&file.as_str()) {
        module.push(file);
    }
    Some((components[..=src].iter().collect(), module))
}

/// Strips the unit tests, whose imports are not restricted.
fn without_tests(text: &str) -> &str {
    text.split("#[cfg(test)]").next().unwrap_or(text)
}

/// Returns the file that defines the item at `path`. `uses` has the `use` declarations of every file.
fn defining_file<'a>(
    uses: &BTreeMap<&'a Module, Vec<Module>>,
    path: &[String],
) -> Option<&'a Module> {
    let file_of = |path: &[String]| {
        let mut prefixes = (0..=path.len()).rev().map(|length| path[..length].to_vec());
        prefixes.find_map(|prefix| Some(*uses.get_key_value(&prefix)?.0))
    };
    let file = file_of(path)?;
    let origin = |item| uses[file].iter().find(|used| used.last() == Some(item));
    match path.get(file.len()).and_then(origin) {
        // Follow the re-export, unless it leads to another crate, in which case `file_of` returns this same file.
        Some(origin) if file_of(origin) != Some(file) => defining_file(uses, origin),
        _ => Some(file),
    }
}

/// Returns the paths in the top-level `use` declarations of a file.
fn uses(module: &Module, text: &str) -> Vec<Module> {
    let mut paths = Vec::new();
    for visibility in ["", "pub ", "pub(crate) ", "pub(super) "] {
        for declaration in text.split(&format!("\n{visibility}use ")).skip(1) {
            tree(declaration, module.clone(), &mut paths);
        }
    }
    paths
}

/// Returns the paths that a file uses to refer to items of its own crate.
fn paths(module: &Module, text: &str) -> Vec<Module> {
    let code: String = text
        .lines()
        .filter(|line| !line.trim_start().starts_with("//"))
        .flat_map(|line| [line, " "])
        .collect();
    let mut paths = Vec::new();
    for (start, _) in ["crate::", "super::", "self::"]
        .iter()
        .flat_map(|word| code.match_indices(word))
    {
        let before = code[..start].chars().next_back();
        if before.is_some_and(|ch| ch.is_alphanumeric() || ch == '_' || ch == ':') {
            continue;
        }
        tree(&code[start..], module.clone(), &mut paths);
    }
    paths
}

/// Parses a use tree such as `a::{b::C, d}` into `paths`, and returns the remaining text.
fn tree<'a>(text: &'a str, mut base: Module, paths: &mut Vec<Module>) -> &'a str {
    let mut rest = text.trim_start();
    loop {
        let end = rest.find(|ch: char| !ch.is_alphanumeric() && ch != '_');
        let (name, remainder) = rest.split_at(end.unwrap_or(rest.len()));
        match name {
            "crate" => base.clear(),
            "super" => drop(base.pop()),
            "self" | "" => {}
            name => base.push(name.to_owned()),
        }
        match remainder.strip_prefix("::") {
            Some(further) => rest = further,
            None if name.is_empty() && remainder.starts_with('{') => {
                rest = &remainder[1..];
                while !rest.trim_start().starts_with('}') && !rest.is_empty() {
                    rest = tree(rest, base.clone(), paths).trim_start();
                    rest = rest.strip_prefix(',').unwrap_or(rest);
                    // Stop if no import follows, because the braces then enclose ordinary code rather than a use tree.
                    if !rest
                        .trim_start()
                        .starts_with(|ch: char| ch.is_alphanumeric() || "_{}*".contains(ch))
                    {
                        return rest;
                    }
                }
                return rest.trim_start().strip_prefix('}').unwrap_or(rest);
            }
            None => {
                paths.push(base);
                let remainder = remainder.trim_start();
                // Skip the alias in `name as other`.
                return match remainder.strip_prefix("as ") {
                    Some(other) => {
                        let other = other.trim_start();
                        let end = other.find(|ch: char| !ch.is_alphanumeric() && ch != '_');
                        &other[end.unwrap_or(other.len())..]
                    }
                    None => remainder.strip_prefix('*').unwrap_or(remainder),
                };
            }
        }
    }
}

#[test]
fn long_and_indirect_cycles_are_found() {
    let found = |files: &[(&str, &str)]| {
        let file =
            |(path, text): &(&str, &str)| (format!("src/{path}.rs").into(), format!("\n{text}"));
        let cycles = cycles(&files.iter().map(file).collect::<Vec<_>>());
        cycles
            .iter()
            .map(|cycle| cycle.join(" "))
            .collect::<Vec<_>>()
    };
    let (a, b) = (("a", "use crate::b::B;"), ("b", "use super::{c::C, d};"));
    assert_eq!(
        found(&[a, b, ("c", "use crate::a::A;")]),
        ["src/a src/b src/c"]
    );
    assert_eq!(found(&[a, b, ("c", "use std::fmt;")]), [""; 0]);

    let re_export = [a, ("b", "use crate::A;"), ("lib", "pub use a::{A, Other};")];
    assert_eq!(found(&re_export), ["src/a src/b"]);

    let directory = [a, ("b/mod", ""), ("b/inner", "use crate::a::A;")];
    assert_eq!(found(&directory), ["src/a src/b"]);

    let parent = [
        ("b/mod", "use self::inner::I;"),
        ("b/inner", "use super::B;"),
    ];
    assert_eq!(found(&parent), [""; 0]);
}
