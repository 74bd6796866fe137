//! Detects the features of a binary from the names of the flags and methods that it contains.

use crate::BuildFeature;

/// A flag that every build has. A binary without it is compressed, or only launches the store.
const ANY_BUILD: &str = "raftDataDir";

pub(super) fn detect(binary: &[u8]) -> Option<Vec<BuildFeature>> {
    let has = |name: &str| memchr::memmem::find(binary, name.as_bytes()).is_some();
    let names = [
        (BuildFeature::Kms, "kekUri"),
        (BuildFeature::Retirement, "RewrapDeks"),
    ];
    let found = names.into_iter().filter(|(_, name)| has(name));
    (binary.starts_with(b"\x7fELF") && has(ANY_BUILD))
        .then(|| found.map(|(feature, _)| feature).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn detects_each_feature_separately() {
        for (text, expected) in [
            ("\x7fELF raftDataDir kekUri", Some(vec![BuildFeature::Kms])),
            (
                "\x7fELF raftDataDir RewrapDeks",
                Some(vec![BuildFeature::Retirement]),
            ),
            ("\x7fELF launcher", None),
            ("#!/bin/sh raftDataDir", None),
        ] {
            assert_eq!(detect(text.as_bytes()), expected);
        }
    }
}
