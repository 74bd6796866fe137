//! Parses and identifies the binaries and images that trials run.

use std::path::Path;

use anyhow::ensure;
use keyquake_docker::ImageSource;
use keyquake_plan::Programs;
use keyquake_results::digest_file;
use keyquake_systems::user_path;

/// Splits `RELEASE=WHAT` into the release and the path or image name. The release is `None` if the argument has no such
/// prefix. An `=` that follows a `/` is part of the path or image name.
pub fn split_release(spec: &str) -> (Option<&str>, &str) {
    let named = spec
        .split_once('=')
        .filter(|(release, _)| !release.contains('/'));
    named.map_or((None, spec), |(release, what)| (Some(release), what))
}

/// Resolves the path in `PATH` or `RELEASE=PATH` relative to `dir`.
pub fn resolve_spec(dir: &Path, spec: &str) -> String {
    let (release, path) = split_release(spec);
    let prefix = release.map_or(String::new(), |release| format!("{release}="));
    format!("{prefix}{}", user_path::resolve(dir, path).display())
}

/// Parses binaries and images. `RELEASE=WHAT` applies to one release, and `WHAT` to all other releases.
pub fn parse(binaries: &[String], images: &[String]) -> anyhow::Result<Programs> {
    let mut sources = Programs::default();
    for spec in binaries {
        let binary = |path: &str| ImageSource::Program(path.into());
        add(&mut sources, "--binary", spec, binary)?;
    }
    for spec in images {
        let image = |name: &str| ImageSource::Named(name.to_owned());
        add(&mut sources, "--image", spec, image)?;
    }
    Ok(sources)
}

fn add(
    binaries: &mut Programs,
    option: &str,
    spec: &str,
    source: impl Fn(&str) -> ImageSource,
) -> anyhow::Result<()> {
    let (release, what) = split_release(spec);
    ensure!(
        !what.is_empty() && release != Some(""),
        "invalid {option} {spec}: expected a path or image name, optionally prefixed with `RELEASE=`"
    );
    let is_new = binaries.add(release, source(what));
    let releases = release.map_or("use as the default".to_owned(), |one| {
        format!("release {one}")
    });
    ensure!(
        is_new,
        "invalid {option} {spec}: a binary or image was already given for {releases}; pass at most one for each \
         release, and at most one without a `RELEASE=` prefix"
    );
    Ok(())
}

/// Returns `RELEASE=DIGEST` for each binary, and `RELEASE=NAME` for each image.
pub fn digests(binaries: &Programs) -> anyhow::Result<Vec<String>> {
    let digests = binaries.all().map(|(release, source)| {
        let source = match source {
            ImageSource::Program(path) => digest_file(path)?,
            ImageSource::Named(name) => name.clone(),
        };
        Ok(format!("{}={source}", release.unwrap_or_default()))
    });
    digests.collect()
}

/// Returns the digest of the running keyquake binary.
pub fn own_digest() -> anyhow::Result<String> {
    Ok(digest_file(Path::new("/proc/self/exe"))?)
}
