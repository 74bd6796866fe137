//! The vocabulary: comments speak about things, names need no explanation by their author, and a type's name
//! has one meaning.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

/// Words for persons. Say "the leader", "a node that was killed", "unknown".
const PERSONS: &[&str] = &[
    "who",
    "whom",
    "whoever",
    "nobody",
    "somebody",
    "someone",
    "anybody",
    "anyone",
    "everybody",
    "everyone",
];

/// Words that no name has: ARCHITECTURE.md has terms for what they stood for.
const UNCLEAR: &[&str] = &[
    "ashore",
    "hands",
    "night",
    "nights",
    "sought",
    "story",
    "surroundings",
    "testimony",
    "twin",
    "twins",
    "workshop",
];

/// Words that say too little to be the whole name of a type or module.
const NO_NOUNS: &[&str] = &[
    "again", "around", "asked", "asking", "came", "come", "coming", "did", "found", "given",
    "gone", "happened", "kept", "meant", "moment", "odd", "past", "ran", "said", "seen", "shut",
    "spot", "told", "wanted", "went", "what",
];

/// Names of types in more than two crates, or several times in one, with the reason.
const SHARED_NAMES: [(&str, &str); 2] = [
    (
        "Finding",
        "a term of ARCHITECTURE.md: each checker's has places of its own kind",
    ),
    ("Entry", "the crate `raft` calls those of its log so"),
];

/// The library: names that it exports stay.
const API: &str = "checker/elle-rs";

/// Every name and comment that breaks a rule, with its place.
pub fn unclear_words(files: &[(PathBuf, String)]) -> Vec<String> {
    let mut complaints = Vec::new();
    let api = Path::new(API).join("src");
    let exported = exported(files, &api);
    for (path, text) in files {
        let is_api = path.starts_with(&api);
        for (number, line) in (1..).zip(text.lines()) {
            let place = format!("{}:{number}", path.display());
            if let Some(word) = comment(line).and_then(person) {
                complaints.push(format!(
                    "{place}: a comment says `{word}`; speak about things"
                ));
            }
            let defined = definition(line).filter(|(_, name)| !is_api || !exported.contains(name));
            if let Some((kind, name)) = defined.filter(|(kind, name)| is_unclear(kind, name)) {
                complaints.push(format!("{place}: `{kind} {name}` needs a plain name"));
            }
        }
    }
    complaints
}

/// The names of types and modules that a library exports: those in its public modules, and what they re-export.
fn exported<'a>(files: &'a [(PathBuf, String)], src: &Path) -> BTreeSet<&'a str> {
    let text_of = |path: &Path| files.iter().find(|(other, _)| other == path);
    let mut exported = BTreeSet::new();
    let mut open = vec![(src.to_owned(), src.join("lib.rs"))];
    while let Some((folder, path)) = open.pop() {
        let Some((_, text)) = text_of(&path) else {
            continue;
        };
        let public = text.lines().filter(|line| line.starts_with("pub "));
        for (kind, name) in public.filter_map(definition) {
            exported.insert(name);
            if kind == "mod" {
                let inner = folder.join(name);
                open.push((inner.clone(), inner.with_extension("rs")));
                open.push((inner.clone(), inner.join("mod.rs")));
            }
        }
        for uses in text.split("\npub use ").skip(1) {
            let uses = uses.split(';').next().unwrap_or_default();
            let names = uses.split(|letter: char| !letter.is_alphanumeric() && letter != '_');
            exported.extend(names.filter(|name| name.starts_with(char::is_uppercase)));
        }
    }
    exported
}

/// Public types with a name that other types have too: in the same crate, or in two others.
pub fn shared_names(files: &[(PathBuf, String)]) -> Vec<String> {
    let mut places: BTreeMap<&str, BTreeMap<String, Vec<&Path>>> = BTreeMap::new();
    for (path, text) in files {
        let path_text = format!("/{}", path.display());
        let Some((package, _)) = path_text.split_once("/src/") else {
            continue;
        };
        // Unit tests may name their helpers as they like.
        let source = text.split("#[cfg(test)]").next().unwrap_or_default();
        let public = source
            .lines()
            .filter(|line| line.trim_start().starts_with("pub "));
        let types = public
            .filter_map(definition)
            .filter(|(kind, _)| is_type(kind));
        for (_, name) in types {
            let of_name = places.entry(name).or_default();
            let package = package.trim_start_matches('/').to_owned();
            of_name.entry(package).or_default().push(path);
        }
    }
    let excepted: BTreeSet<&str> = SHARED_NAMES.iter().map(|(name, _)| *name).collect();
    let mut complaints = Vec::new();
    for (name, packages) in places {
        let repeated = packages
            .iter()
            .any(|(package, paths)| package != API && paths.len() > 1);
        if !excepted.contains(name) && (repeated || packages.len() > 2) {
            let paths = packages.values().flatten();
            let paths: Vec<_> = paths.map(|path| path.display().to_string()).collect();
            complaints.push(format!(
                "`{name}` has several meanings: {}",
                paths.join(", ")
            ));
        }
    }
    complaints
}

/// What a line says in a comment.
fn comment(line: &str) -> Option<&str> {
    let line = line.trim_start();
    match line.split_once(" // ") {
        _ if line.starts_with("//") => Some(line),
        Some((_, comment)) => Some(comment),
        None => None,
    }
}

/// The first word for a person, outside of code.
fn person(comment: &str) -> Option<&'static str> {
    let prose = comment
        .split('`')
        .step_by(2)
        .collect::<String>()
        .to_lowercase();
    let words: BTreeSet<&str> = prose
        .split(|letter: char| !letter.is_alphabetic())
        .collect();
    PERSONS.iter().copied().find(|word| words.contains(word))
}

/// What a line defines: `("fn", "main")`.
fn definition(line: &str) -> Option<(&str, &str)> {
    let is_modifier =
        |word: &&str| word.starts_with("pub") || ["async", "const", "unsafe"].contains(word);
    let mut words = line.split_whitespace().skip_while(is_modifier);
    let (kind, rest) = (words.next()?, words.next()?);
    let end = rest.find(|letter: char| !letter.is_alphanumeric() && letter != '_');
    let is_known = is_type(kind) || ["fn", "mod"].contains(&kind);
    is_known.then_some((kind, &rest[..end.unwrap_or(rest.len())]))
}

fn is_type(kind: &str) -> bool {
    ["struct", "enum", "trait", "type"].contains(&kind)
}

fn is_unclear(kind: &str, name: &str) -> bool {
    let mut words = vec![String::new()];
    for letter in name.chars() {
        if letter == '_' || letter.is_uppercase() {
            words.push(String::new());
        }
        if let Some(word) = words.last_mut().filter(|_| letter != '_') {
            word.extend(letter.to_lowercase());
        }
    }
    words.retain(|word| !word.is_empty());
    let is_banned = |word: &String| PERSONS.contains(&&**word) || UNCLEAR.contains(&&**word);
    let is_no_noun = kind != "fn" && words.len() == 1 && NO_NOUNS.contains(&&*words[0]);
    is_no_noun || words.iter().any(is_banned)
}

#[test]
fn unclear_names_and_words_for_persons_are_found() {
    let found_in = |path: &str, text: &str| unclear_words(&[(path.into(), text.to_owned())]);
    let found = |text: &str| found_in("a/src/lib.rs", text);
    for text in [
        "/// The node that nobody leads.",
        &["let leader = 1;", "// Whoever leads."].join(" "),
        "pub struct Told;",
        "    pub(crate) async fn ask_somebody(&self) {",
        "mod last_night;",
        "type StoryOfNode = u8;",
    ] {
        assert_eq!(found(text).len(), 1, "{text}");
    }
    let plain = "/// The user `nobody`.\npub struct AskedNode;\nfn told() {}\nlet who = 1;";
    assert_eq!(found(plain), [] as [String; 0]);
    let in_api = "checker/elle-rs/src/lib.rs";
    for exported in [
        "pub struct Told;",
        "mod a;\npub use a::{Seen,\n    Told};\nstruct Told;",
    ] {
        assert_eq!(found_in(in_api, exported), [] as [String; 0], "{exported}");
    }
    for private in [
        "struct Told;",
        "mod told;",
        "/// A value that nobody wrote.",
    ] {
        assert_eq!(found_in(in_api, private).len(), 1, "{private}");
    }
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
    assert_eq!(found(&three, "pub enum Finding {"), 0);
    assert_eq!(
        found(&three, "pub(crate) struct Outcome;\nstruct Outcome;"),
        0
    );
    assert_eq!(found(&["a/src/lib.rs", "a/tests/b.rs"], public), 0);
}
