//! A value or key that the scan found where it must not be.

use std::path::Path;

use keyquake_record::{Location, Place};

use crate::canaries::Planted;
use crate::scan::Spelling;
use crate::secrets::Secret;

/// A client value or an unwrapped key that was found in a file.
pub(crate) struct Occurrence<'a> {
    pub(crate) needle: Needle<'a>,
    pub(crate) place: Place,
    pub(crate) location: Location,
    /// Describes the position for messages: `in this file` or `in a compressed block`.
    pub(crate) whereabouts: &'static str,
    /// In a process log, the first words of the message.
    pub(crate) statement: Option<String>,
}

impl Occurrence<'_> {
    /// Returns a label that is equal for files with the same purpose. Leaks into other files may be other bugs.
    pub(crate) fn file_kind(&self) -> String {
        // These places hold unrelated files, such as finished and temporary ones, which differ only by name.
        if !matches!(self.place, Place::Other | Place::Snapshots | Place::Sidecar) {
            return self.place.to_string();
        }
        let path = Path::new(self.location.file.as_deref().unwrap_or_default());
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        let words = name.split(|ch: char| !ch.is_ascii_alphanumeric());
        let is_serial = |word: &str| word.contains(|ch: char| ch.is_ascii_digit());
        let pattern = words.map(|word| if is_serial(word) { "*" } else { word });
        format!("{} {}", self.place, Vec::from_iter(pattern).join(" "))
    }
}

pub(crate) enum Needle<'a> {
    /// A value that must not appear in plaintext in this location.
    Value(&'a Planted, Spelling),
    Key(&'a Secret),
}
