//! Maps the releases of a store to their binaries.

use std::collections::BTreeMap;
use std::path::PathBuf;

use crate::executable::check_mode;
use crate::system::SystemError;

/// The binary's path in elastickv's own images. It is not used if an image specifies a different binary.
const IN_IMAGE: &str = "/app";

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Programs {
    pub by_release: BTreeMap<String, PathBuf>,
    /// The binary for releases that have no binary of their own.
    pub other: Option<PathBuf>,
    /// Whether the nodes are containers whose images contain the binaries. If so, no path is checked on the host.
    pub images: bool,
}

impl Programs {
    pub const NONE: Programs = Programs {
        by_release: BTreeMap::new(),
        other: None,
        images: false,
    };

    /// Returns the binary that was given specifically for this release.
    pub(crate) fn named(&self, release: &str) -> Option<&PathBuf> {
        let mut all = self.by_release.iter();
        all.find_map(|(known, path)| known.eq_ignore_ascii_case(release).then_some(path))
    }

    /// Returns the absolute path of the binary for this release.
    pub(crate) fn of(&self, name: &'static str, release: &str) -> Result<PathBuf, SystemError> {
        if self.images {
            return Ok(PathBuf::from(IN_IMAGE));
        }
        match self.named(release).or(self.other.as_ref()) {
            Some(path) => check_mode(path),
            None if self.by_release.is_empty() => Err(SystemError::BinaryMissing),
            None => Err(SystemError::NoProgram {
                system: name,
                release: release.to_owned(),
                known: self.by_release.keys().cloned().collect(),
            }),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;

    #[test]
    fn uses_release_binary_or_fallback() {
        let own = std::env::current_exe().unwrap();
        let dir = tempfile::tempdir().unwrap();
        let copy = dir.path().join("copy");
        std::fs::copy(&own, &copy).unwrap();
        let mut binaries = Programs {
            by_release: [("6a".to_owned(), copy.clone())].into(),
            ..Programs::default()
        };
        let of = |binaries: &Programs, release| binaries.of("elastickv", release);
        assert_eq!(of(&binaries, "6A").unwrap(), copy);
        let error = of(&binaries, "6b").unwrap_err().to_string();
        assert!(
            error.contains("--binary 6b=PATH") && error.contains("6a"),
            "{error}"
        );
        binaries.other = Some(own.clone());
        assert_eq!(of(&binaries, "6b").unwrap(), own);
        assert_eq!(of(&binaries, "6a").unwrap(), copy);
        let images = Programs {
            images: true,
            ..Programs::NONE
        };
        assert_eq!(of(&images, "6b").unwrap(), Path::new("/app"));
        let error = of(&Programs::NONE, "6b").unwrap_err().to_string();
        assert!(error.contains("pass --binary PATH"), "{error}");
    }
}
