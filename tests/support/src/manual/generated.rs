//! Keeps the generated blocks of the manual up to date.

use std::path::Path;

use super::pages;
use crate::root;

/// Checks every block between `<!-- NAME: VERB by scripts/tables.sh -->` and `<!-- end of NAME -->`, or rewrites it if
/// `KEYQUAKE_WRITE_TABLES` is set. `generate` receives the page's path, its text before the block, and the name.
pub fn check_generated(verb: &str, mut generate: impl FnMut(&Path, &str, &str) -> String) {
    let marker = format!(": {verb} by scripts/tables.sh -->\n");
    let (mut count, mut outdated) = (0, Vec::new());
    for (path, text) in pages() {
        let mut page = String::new();
        let mut rest = text.as_str();
        while let Some((before, after)) = rest.split_once(&marker) {
            let (_, name) = before.rsplit_once("<!-- ").expect("the start of a marker");
            let end = format!("<!-- end of {name} -->");
            let at = after
                .find(&end)
                .unwrap_or_else(|| panic!("{}: no {end}", path.display()));
            page += before;
            let block = generate(&path, &page, name);
            page += &format!("{marker}\n{block}\n");
            rest = &after[at..];
            count += 1;
        }
        page += rest;
        if page == text {
            continue;
        }
        if std::env::var_os("KEYQUAKE_WRITE_TABLES").is_some() {
            std::fs::write(root().join(&path), page).expect("the page can be written");
        } else {
            outdated.push(path);
        }
    }
    assert!(count > 0, "no block is marked as {verb}");
    assert!(
        outdated.is_empty(),
        "{outdated:?} are out of date; run scripts/tables.sh"
    );
}
