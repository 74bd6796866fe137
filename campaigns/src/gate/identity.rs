//! What identifies a build. The cache, the shards, waivers and the test for identical builds all use this.
//!
//! A build is identified by the digests of its binaries, their shared libraries apart from the C and C++ runtime, and
//! the files that the adapter's command names. A host with other versions of those libraries therefore starts over. An
//! image is identified by its layers and its runtime configuration.

use std::path::{Path, PathBuf};

use keyquake_cluster::libraries_of;
use keyquake_docker::{Engine, ImageContent, ImageSource};
use keyquake_findings::stable_hash;
use keyquake_plan::Programs;
use keyquake_results::digest_file;
use keyquake_runner::{go_version, is_script};
use keyquake_trials::binaries::digests;

/// The C and C++ runtime belongs to the host. Including it would give a build another identity on every CI runner.
const HOST_LIBRARIES: [&str; 9] = [
    "libc",
    "libm",
    "libdl",
    "librt",
    "libutil",
    "libpthread",
    "libresolv",
    "libgcc_s",
    "libstdc++",
];

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BuildIdentity {
    /// The [`digests`] of the build, with the content of images instead of their names, and `NAME=DIGEST` for each
    /// shared library and adapter file.
    pub parts: Vec<String>,
    /// Whether equal parts imply an equal build. A script, or a binary from the `PATH`, can start different builds.
    pub is_fixed: bool,
}

impl BuildIdentity {
    /// Fails if a binary is missing or unreadable. Paths in `adapter` that are not files are ignored.
    pub fn of(programs: &Programs, adapter: &[PathBuf]) -> anyhow::Result<BuildIdentity> {
        let mut parts = digests(programs)?;
        if parts.is_empty() {
            return Ok(BuildIdentity::default());
        }
        let mut is_fixed = true;
        for (at, (release, source)) in programs.all().enumerate() {
            let more = match source {
                ImageSource::Named(name) => image(name).map(|image| {
                    parts[at] = format!("{}={}", release.unwrap_or_default(), image.digest());
                    Vec::new()
                }),
                ImageSource::Program(path) if is_script(path) => None,
                ImageSource::Program(path) => libraries(path),
            };
            is_fixed &= more.is_some();
            parts.extend(more.unwrap_or_default());
        }
        for path in adapter.iter().filter(|path| path.is_file()) {
            parts.push(format!("adapter={}", digest_file(path)?));
        }
        Ok(BuildIdentity { parts, is_fixed })
    }

    /// Returns the key under which the build's results can be reused, if they can.
    pub fn key(&self) -> Option<String> {
        self.is_fixed.then(|| joined(&self.parts))
    }
}

fn joined(parts: &[String]) -> String {
    let mut parts = parts.to_vec();
    parts.sort();
    parts.join("\n")
}

/// Returns the name of a build in a waiver. For a single binary or image, it is the start of its digest.
pub fn short_name(parts: &[String]) -> String {
    match parts {
        [only] if only.starts_with("=sha256:") => format!("{:.19}", &only[1..]),
        _ => format!("build:{:016x}", stable_hash(joined(parts).as_bytes())),
    }
}

/// Returns the commit or version of a binary or image, if it states one.
pub fn version(source: &ImageSource) -> Option<String> {
    match source {
        ImageSource::Named(name) => Some(image(name)?.version()?.to_owned()),
        ImageSource::Program(path) => go_version(path),
    }
}

/// Returns every name by which a pinned plan may refer to these binaries and images.
pub fn names(programs: &Programs) -> Vec<String> {
    let names = programs.all().flat_map(|(_, source)| {
        let digest = match source {
            ImageSource::Named(name) => image(name).map(|image| image.digest()),
            ImageSource::Program(path) => digest_file(path).ok(),
        };
        [digest, version(source)]
    });
    names.flatten().collect()
}

/// Returns `None` if the engine does not respond or does not have the image.
pub fn image(name: &str) -> Option<ImageContent> {
    Engine::with(async |engine| ImageContent::of(engine, name).await).ok()
}

/// Returns `NAME=DIGEST` for the shared libraries that a binary loads when it starts, or `None` if they are unknown.
fn libraries(binary: &Path) -> Option<Vec<String>> {
    let mut parts = Vec::new();
    for path in libraries_of(binary).ok()? {
        let name = path.file_name()?.to_string_lossy();
        let is_loader = name.starts_with("ld-");
        if !is_loader && !HOST_LIBRARIES.contains(&name.split('.').next()?) {
            parts.push(format!("{name}={}", digest_file(&path).ok()?));
        }
    }
    Some(parts)
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::process::Command;

    use keyquake_trials::binaries::parse;

    use super::*;

    fn key(binary: &Path, adapter: &[PathBuf]) -> Option<String> {
        let programs = parse(&[binary.display().to_string()], &[]).unwrap();
        BuildIdentity::of(&programs, adapter).unwrap().key()
    }

    #[test]
    fn a_script_has_no_key_and_an_adapter_is_part_of_it() {
        let dir = tempfile::tempdir().unwrap();
        let (binary, adapter) = (dir.path().join("store"), [dir.path().join("adapter.py")]);
        fs::write(&binary, "#!/bin/sh").unwrap();
        assert_eq!(key(&binary, &adapter), None);
        fs::write(&binary, "\x7fELF").unwrap();
        let [first, second] = ["1", "2"].map(|text| {
            fs::write(&adapter[0], text).unwrap();
            key(&binary, &adapter).unwrap()
        });
        assert_ne!(first, second);
    }

    #[test]
    fn equal_executables_with_different_libraries_are_different_builds() {
        let dir = tempfile::tempdir().unwrap();
        let script = "for n in 1 2; do mkdir $n; echo \"int f() { return $n; }\" | cc -xc - -shared -o $n/libstore.so; done
            echo 'int f(); int main() { return f(); }' | cc -xc - -L1 -lstore '-Wl,-rpath,$ORIGIN' -o 1/store
            cp 1/store 2; cp -r 1 copy";
        assert!(
            Command::new("sh")
                .args(["-ec", script])
                .current_dir(&dir)
                .status()
                .unwrap()
                .success()
        );
        let [first, second, copy] =
            ["1", "2", "copy"].map(|name| key(&dir.path().join(name).join("store"), &[]).unwrap());
        assert_ne!(first, second);
        assert_eq!(first, copy);
        assert!(!first.contains("libc."), "{first}");
    }
}
