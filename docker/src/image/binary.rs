//! Collects binaries and the files that they need to run in an otherwise empty image.

use std::collections::BTreeMap;
use std::ffi::CStr;
use std::fs;
use std::os::raw::{c_int, c_void};
use std::path::{Path, PathBuf};

use keyquake_cluster::place_libraries;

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

pub(crate) fn static_binary(path: &Path) -> Result<Files, DockerError> {
    let bad = |reason: String| DockerError::BadProgram {
        path: path.to_owned(),
        reason,
    };
    let content = fs::read(path).map_err(|error| bad(error.to_string()))?;
    match interpreter(&content) {
        Ok(None) => Ok(Files::from([(PathBuf::from(APP), content)])),
        Ok(Some(loader)) => Err(bad(format!(
            "it is linked dynamically (with loader {loader}), but the image would have no libraries; link it \
             statically (for Go, set CGO_ENABLED=0), or build an image yourself and pass it with --image"
        ))),
        Err(reason) => Err(bad(reason.to_owned())),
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

/// Returns the interpreter of a 64-bit ELF binary, or `None` if the binary is static.
fn interpreter(elf: &[u8]) -> Result<Option<String>, &'static str> {
    const SHORT: &str = "the file is truncated";
    if elf.get(..4) != Some(b"\x7fELF") {
        return Err("it is not an ELF file");
    }
    if elf.get(4..6) != Some(&[2, 1]) {
        return Err("it is not a 64-bit little-endian binary");
    }
    let number = |at: usize, bytes: usize| -> Result<usize, &'static str> {
        let raw = elf.get(at..at.saturating_add(bytes)).ok_or(SHORT)?;
        let mut wide = [0; 8];
        wide[..bytes].copy_from_slice(raw);
        usize::try_from(u64::from_le_bytes(wide)).map_err(|_| SHORT)
    };
    const INTERP: usize = 3;
    let (table, size, count) = (number(32, 8)?, number(54, 2)?, number(56, 2)?);
    for index in 0..count {
        let header = table.saturating_add(index * size);
        if number(header, 4)? == INTERP {
            let (offset, length) = (number(header + 8, 8)?, number(header + 32, 8)?);
            let name = elf
                .get(offset..offset.saturating_add(length))
                .ok_or(SHORT)?;
            let name = String::from_utf8_lossy(name);
            return Ok(Some(name.trim_end_matches('\0').to_owned()));
        }
    }
    Ok(None)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn suite_files_include_loader() {
        let files = suite_files().unwrap();
        let loader = interpreter(&files[Path::new(OWN)]).unwrap();
        let shown: Vec<_> = files.keys().collect();
        match loader {
            Some(loader) => assert!(files.contains_key(Path::new(&loader)), "{shown:?}"),
            None => assert_eq!(files.len(), 1, "{shown:?}"),
        }
    }

    #[test]
    fn rejects_anything_but_static_binaries() {
        let dir = tempfile::tempdir().unwrap();
        let script = dir.path().join("script");
        fs::write(&script, "#!/bin/sh\n").unwrap();
        let error = static_binary(&script).unwrap_err().to_string();
        assert!(error.contains("not an ELF file"), "{error}");
        fs::write(&script, b"\x7fELF\x02\x01").unwrap();
        let error = static_binary(&script).unwrap_err().to_string();
        assert!(error.contains("truncated"), "{error}");
        let error = static_binary(Path::new("/bin/sh")).unwrap_err().to_string();
        assert!(
            error.contains("linked dynamically") && error.contains("--image"),
            "{error}"
        );
        assert!(static_binary(Path::new("/nowhere")).is_err());
    }
}
