//! Where shared libraries go in an otherwise empty root file system, such as an image or a VM.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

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
    use super::*;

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
