//! Reads the commit or version that Go's linker embeds in a binary.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::{Mutex, PoisonError};

use keyquake_results::digest_file;
use memchr::memmem::find;

/// The markers around the text that `go version -m` prints.
const START: &[u8] = b"\x30\x77\xaf\x0c\x92\x74\x08\x02\x41\xe1\xc1\x07\xe6\xd6\x18\xe6path\t";
const END: &[u8] = b"\xf9\x32\x43\x31\x86\x18\x20\x72\x00\x82\x42\x10\x41\x16\xd8\xf2";

/// Returns the tag or else the commit of a Go binary, with `+dirty` if its checkout was modified.
#[doc(hidden)]
pub fn go_version(binary: &Path) -> Option<String> {
    // Every trial of a campaign asks for the same large files.
    static BY_DIGEST: Mutex<BTreeMap<String, Option<String>>> = Mutex::new(BTreeMap::new());
    let digest = digest_file(binary).ok()?;
    let mut known = BY_DIGEST.lock().unwrap_or_else(PoisonError::into_inner);
    let read = || version(&std::fs::read(binary).ok()?);
    known.entry(digest).or_insert_with(read).clone()
}

fn version(binary: &[u8]) -> Option<String> {
    let info = &binary[find(binary, START)? + START.len()..];
    let info = str::from_utf8(&info[..find(info, END)?]).ok()?;
    let value = |key: &str| info.lines().find_map(|line| line.strip_prefix(key));
    let module = value("mod\t").and_then(|line| line.split('\t').nth(1));
    let module = module.filter(|version| version.starts_with('v'));
    let Some(commit) = value("build\tvcs.revision=").and_then(|commit| commit.get(..12)) else {
        return module.map(str::to_owned);
    };
    // Without a tag, the module's version is made up from the commit.
    Some(match module.filter(|version| !version.contains(commit)) {
        Some(tag) => tag.to_owned(),
        None if value("build\tvcs.modified=") == Some("true") => format!("{commit}+dirty"),
        None => commit.to_owned(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn prefers_a_tag_to_a_commit() {
        let of = |module: &str, settings: &str| {
            let text = format!("store\nmod\tstore\t{module}\t\n{settings}");
            version(&[b"\x7fELF", START, text.as_bytes(), END].concat())
        };
        let commit = "build\tvcs.revision=1b8cafce0123456789\n";
        let modified = format!("{commit}build\tvcs.modified=true\n");
        let untagged = "v0.0.0-20270101000000-1b8cafce0123";
        assert_eq!(of("v1.2.0", commit).unwrap(), "v1.2.0");
        assert_eq!(of(untagged, commit).unwrap(), "1b8cafce0123");
        assert_eq!(of("(devel)", &modified).unwrap(), "1b8cafce0123+dirty");
        assert_eq!((of("(devel)", ""), version(b"#!/bin/sh")), (None, None));
    }
}
