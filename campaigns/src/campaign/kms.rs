//! The `kms` key of a campaign file, which selects where trials keep the key-encryption key.

use std::fmt;

use keyquake_cluster::KmsKind;
use keyquake_operator::{CATALOGUE, Release, UNNAMED_RELEASE};
use keyquake_plan::Programs;
use keyquake_systems::{BuildFeature, SystemName};
use keyquake_trials::binaries::split_release;
use serde::Deserialize;

/// Where a trial keeps its key-encryption key: in a KMS, or in a file if `None`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(try_from = "String")]
pub struct KekSource(pub Option<KmsKind>);

impl KekSource {
    pub const FILE: KekSource = KekSource(None);

    pub fn all() -> impl Iterator<Item = KekSource> {
        let servers = KmsKind::ALL.map(|kind| KekSource(Some(kind)));
        [KekSource::FILE].into_iter().chain(servers)
    }

    pub fn as_str(self) -> &'static str {
        self.0.map_or("file", KmsKind::as_str)
    }

    /// Returns an error message if this source needs a KMS server that is not installed on this host.
    pub fn host_limit(self) -> Option<String> {
        self.0?.find_server().err()
    }
}

impl TryFrom<String> for KekSource {
    type Error = String;

    fn try_from(name: String) -> Result<KekSource, String> {
        let found = KekSource::all().find(|source| source.as_str() == name);
        found.ok_or_else(|| format!("unknown KMS `{name}`; expected file, vault or aws"))
    }
}

impl fmt::Display for KekSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

/// Checks whether a value of `faults` selects faults that need a KMS.
pub(super) fn needs_kms(name: &str) -> bool {
    let kinds = CATALOGUE.family(name).unwrap_or_default();
    kinds.iter().any(|kind| kind.needs_kms)
}

/// Returns whether any of the builds supports a KMS, or `None` if that is unknown.
pub(super) fn any_build_has_kms(system: SystemName, binaries: &Programs) -> Option<bool> {
    let releases = binaries
        .all()
        .map(|(release, _)| release.unwrap_or(UNNAMED_RELEASE));
    let detected =
        Vec::from_iter(releases.map(|release| binaries.detect(system, release, BuildFeature::Kms)));
    [Some(true), None, Some(false)]
        .into_iter()
        .find(|one| detected.contains(one))?
}

/// Returns the values of `release` whose trials may use a KMS. A build that does not reveal its features is assumed to
/// support a KMS if it is the newest release in the list.
pub(super) fn releases_with_kms(
    system: SystemName,
    releases: &[String],
    binaries: &Programs,
) -> Vec<String> {
    let stage = |name: &str| name.parse().unwrap_or(Release::DEFAULT);
    let newest = releases
        .iter()
        .flat_map(|value| names_in(value))
        .map(stage)
        .max();
    let has_kms = |name: &str| {
        let detected = binaries.detect(system, name, BuildFeature::Kms);
        detected.unwrap_or(Some(stage(name)) == newest)
    };
    Vec::from_iter(
        releases
            .iter()
            .filter(|value| names_in(value).all(has_kms))
            .cloned(),
    )
}

/// Returns the releases in a value such as `n1=A,n2=B`.
pub(super) fn names_in(value: &str) -> impl Iterator<Item = &str> {
    value.split(',').map(|part| split_release(part).1.trim())
}

/// Fails if the server of a listed KMS is not installed.
pub fn check_servers(sources: &[KekSource]) -> anyhow::Result<()> {
    match sources.iter().find_map(|source| source.host_limit()) {
        Some(reason) => anyhow::bail!("{reason}, or remove it from `kms` in [combine]"),
        None => Ok(()),
    }
}
