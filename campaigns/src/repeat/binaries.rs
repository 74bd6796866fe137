//! Recovers the binaries of a stored run, so that its plan can run on the same build again.

use std::path::Path;

use anyhow::ensure;
use keyquake_docker::ImageSource;
use keyquake_plan::{ClusterPlan, Programs};
use keyquake_results::{RunInfo, digest_file};
use keyquake_trials::progress::warn;

/// Returns the binaries and images of a run. Fails if a binary has changed.
pub fn binaries_of(run: &RunInfo, cluster: &ClusterPlan) -> anyhow::Result<Programs> {
    let mut binaries = Programs::default();
    let is_built_in = keyquake_systems::facts(cluster.system).is_built_in;
    for binary in &run.binaries {
        let path = Path::new(&binary.path);
        let is_same = digest_file(path).is_ok_and(|digest| digest == binary.digest);
        let releases = binary.releases.join(", ");
        if is_built_in && !binary.replaces_built_in {
            if !is_same {
                warn(
                    "the run used a different build of keyquake, so the built-in reference store may differ",
                );
            }
            continue;
        }
        ensure!(
            is_same,
            "the binary of release {releases} at {} is missing or has changed (expected sha256 {}); specify it \
             with --binary {}=PATH",
            path.display(),
            binary.digest,
            binary.releases.first().map_or("RELEASE", String::as_str)
        );
        for release in &binary.releases {
            binaries.add(Some(release), ImageSource::Program(path.to_owned()));
        }
    }
    for image in run.given_images() {
        binaries.add(Some(&image.release), ImageSource::Named(image.id.clone()));
    }
    Ok(binaries)
}
