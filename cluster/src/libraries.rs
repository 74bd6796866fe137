//! The shared libraries of a binary, and where they go in an otherwise empty root file system, such as an image or a VM.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::elf::Elf;

/// Returns the shared libraries that a binary loads when it starts, including its loader. Scripts and static binaries
/// have none.
pub fn libraries_of(binary: &Path) -> io::Result<Vec<PathBuf>> {
    let Some(loader) = Elf::read(binary)?.and_then(|elf| elf.loader) else {
        return Ok(Vec::new());
    };
    // `$ORIGIN` is the directory of the binary itself, not that of a link to it. A copy in memory has no real path.
    let binary = binary.canonicalize().unwrap_or_else(|_| binary.to_owned());
    let ldd = Command::new("ldd").env("LC_ALL", "C").arg(binary).output();
    let failed =
        |reason: &str| io::Error::other(format!("`ldd` cannot list its libraries: {reason}"));
    let ldd = ldd.map_err(|error| failed(&error.to_string()))?;
    if !ldd.status.success() {
        return Err(failed(String::from_utf8_lossy(&ldd.stderr).trim()));
    }
    let listing = String::from_utf8_lossy(&ldd.stdout);
    let libraries = listing
        .lines()
        .filter_map(|line| line.trim().split_once(" => "));
    let libraries = libraries.map(|(name, place)| match place.rsplit_once(" (") {
        Some((path, _address)) => Ok(PathBuf::from(path)),
        None => Err(io::Error::other(format!(
            "its library {name} is missing on this host; install it, or set LD_LIBRARY_PATH"
        ))),
    });
    libraries.chain([Ok(loader)]).collect()
}

/// Maps each path in the new root to the host's library that belongs there.
///
/// The new root has neither the loader's cache nor `LD_LIBRARY_PATH`, so a library from a directory such as
/// `/usr/local/lib` also goes next to the C library, where the loader always looks.
pub fn place_libraries(libraries: &[PathBuf]) -> BTreeMap<PathBuf, PathBuf> {
    let libc = libraries.iter().find(|path| path.ends_with("libc.so.6"));
    let beside_libc = |path: &Path| Some(libc?.with_file_name(path.file_name()?));
    let places = libraries.iter().flat_map(|library| {
        let inside = [Some(library.clone()), beside_libc(library)];
        inside
            .into_iter()
            .flatten()
            .map(|path| (path, library.clone()))
    });
    places.collect()
}

#[cfg(test)]
mod tests {
    use std::os::fd::AsRawFd;

    use super::*;

    #[test]
    fn libraries_include_libc_and_loader() {
        let libraries = libraries_of(Path::new("/bin/bash")).unwrap();
        let has = |name: &str| {
            let mut names = libraries.iter().filter_map(|path| path.file_name());
            names.any(|one| one.to_string_lossy().starts_with(name))
        };
        assert!(has("libc.") && has("ld-"), "{libraries:?}");
        let mut copy = tempfile::tempfile().unwrap();
        io::copy(&mut std::fs::File::open("/bin/bash").unwrap(), &mut copy).unwrap();
        let path = format!("/proc/{}/fd/{}", std::process::id(), copy.as_raw_fd());
        assert_eq!(libraries_of(Path::new(&path)).unwrap(), libraries);
        assert!(libraries_of(Path::new("/etc/passwd")).unwrap().is_empty());
    }

    #[test]
    fn every_library_is_in_the_default_search_path() {
        let libraries = [
            "/usr/local/lib/libgcc_s.so.1",
            "/usr/lib64/libc.so.6",
            "/lib64/ld.so.2",
        ]
        .map(PathBuf::from);
        let placed = place_libraries(&libraries);
        assert_eq!(placed[Path::new("/usr/lib64/libgcc_s.so.1")], libraries[0]);
        assert!(libraries.iter().all(|library| placed[library] == *library));
    }
}
