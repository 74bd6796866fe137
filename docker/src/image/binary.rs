//! Collects binaries and the files that they need to run in an otherwise empty image.

use std::collections::BTreeMap;
use std::ffi::CStr;
use std::fs;
use std::io::Error;
use std::os::raw::{c_int, c_void};
use std::path::{Path, PathBuf};

use keyquake_cluster::{Elf, libraries_of, place_libraries};
use keyquake_formats::file_version::FileVersion;

use crate::error::{DockerError, io};

/// The path of keyquake's own executable in its images.
pub(crate) const OWN: &str = "/keyquake";
/// The path of a user-supplied binary inside its image. It is also the default command for images that do not define
/// one.
pub(crate) const APP: &str = "/app";

/// The launcher for nodes with dedicated disks, which is empty on architectures that it does not support.
pub(crate) const LAUNCHER: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/launcher"));

/// The files of an image, mapping each absolute path to its content.
pub(crate) type Files = BTreeMap<PathBuf, Vec<u8>>;

/// Returns this executable and its loaded shared libraries, at the paths where the loader expects them.
pub(crate) fn suite_files() -> Result<Files, DockerError> {
    let read = |path: &Path| {
        fs::read(path).map_err(io(|| {
            format!("read {} for inclusion in an image", path.display())
        }))
    };
    // Unlike the executable's path, this stays valid if keyquake is upgraded during a campaign.
    let mut files = Files::from([(PathBuf::from(OWN), read(Path::new("/proc/self/exe"))?)]);
    for (inside, library) in place_libraries(&libraries()) {
        files.insert(inside, read(&library)?);
    }
    Ok(files)
}

/// A user's binary, and the shared libraries that it loads on this host.
pub(crate) struct App {
    binary: PathBuf,
    /// Maps each path in the image to the host's file.
    sources: BTreeMap<PathBuf, PathBuf>,
    pub versions: Vec<FileVersion>,
}

impl App {
    pub fn find(binary: &Path) -> Result<App, DockerError> {
        let find = || {
            Elf::read(binary)?.ok_or_else(|| {
                Error::other(
                    "it is truncated or not an ELF file; to run a script, pass an image with --image",
                )
            })?;
            let mut sources = place_libraries(&libraries_of(binary)?);
            sources.insert(APP.into(), binary.to_owned());
            let version = |path| fs::metadata(path).map(|data| FileVersion::of(&data));
            Ok(App {
                binary: binary.to_owned(),
                versions: sources.values().map(version).collect::<Result<_, _>>()?,
                sources,
            })
        };
        find().map_err(bad(binary))
    }

    pub fn read(&self) -> Result<Files, DockerError> {
        let files = self
            .sources
            .iter()
            .map(|(inside, source)| Ok((inside.clone(), fs::read(source)?)));
        files.collect::<Result<_, _>>().map_err(bad(&self.binary))
    }
}

fn bad(binary: &Path) -> impl FnOnce(Error) -> DockerError {
    |error| DockerError::BadProgram {
        path: binary.to_owned(),
        reason: error.to_string(),
    }
}

/// Returns the paths from which the shared objects of this process were loaded. A static executable has none.
fn libraries() -> Vec<PathBuf> {
    unsafe extern "C" fn note(
        object: *mut libc::dl_phdr_info,
        _size: usize,
        found: *mut c_void,
    ) -> c_int {
        // SAFETY: the loader passes a valid object whose name is a C string, and `found` is the pointer that
        // `libraries` passed in.
        let (name, found) = unsafe {
            let name = (*object).dlpi_name;
            if name.is_null() {
                return 0;
            }
            (CStr::from_ptr(name), &mut *found.cast::<Vec<PathBuf>>())
        };
        let path = PathBuf::from(name.to_string_lossy().into_owned());
        // The vDSO has no file.
        if path.is_absolute() && path.is_file() {
            found.push(path);
        }
        0
    }
    let mut found = Vec::new();
    // SAFETY: `note` matches the callback contract, and `found` outlives the call.
    unsafe { libc::dl_iterate_phdr(Some(note), (&raw mut found).cast()) };
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn suite_files_include_loader() {
        let files = suite_files().unwrap();
        let loader = Elf::read(Path::new("/proc/self/exe"))
            .unwrap()
            .unwrap()
            .loader;
        let shown: Vec<_> = files.keys().collect();
        match loader {
            Some(loader) => assert!(files.contains_key(&loader), "{shown:?}"),
            None => assert_eq!(files.len(), 1, "{shown:?}"),
        }
    }

    #[test]
    fn accepts_only_elf_files_and_adds_their_libraries() {
        let file = tempfile::NamedTempFile::new().unwrap();
        for content in ["#!/bin/sh\n", "\x7fELF\x02\x01"] {
            fs::write(&file, content).unwrap();
            let error = App::find(file.path()).err().unwrap().to_string();
            assert!(
                error.contains("not an ELF file") && error.contains("--image"),
                "{error}"
            );
        }
        let files = App::find(Path::new("/bin/sh")).unwrap().read().unwrap();
        assert!(files.keys().any(|path| path.ends_with("libc.so.6")));
        assert!(App::find(Path::new("/nowhere")).is_err());
    }
}
