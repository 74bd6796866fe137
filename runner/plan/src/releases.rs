//! The releases that a plan runs, and whether each of them has a binary or image.

use std::collections::BTreeSet;

use anyhow::{bail, ensure};
use keyquake_cluster::node_name;
use keyquake_operator::{Roll, split_build};

use crate::{ClusterPlan, Plan, Programs};

impl ClusterPlan {
    /// Returns the release that a node starts on.
    pub fn initial_release(&self, node: u16) -> &str {
        self.releases.get(&node_name(node)).unwrap_or(&self.release)
    }
}

impl Plan {
    /// Returns every release that a node runs, either initially or after a rolling restart, sorted by name. The names
    /// are in lower case, and include their `@BUILD` suffix.
    pub fn releases(&self) -> BTreeSet<String> {
        let initial =
            (0..self.all_nodes()).map(|node| self.cluster.initial_release(node).to_owned());
        let rolled = self
            .faults
            .iter()
            .filter_map(|step| Roll::of(step)?.release);
        initial
            .chain(rolled)
            .map(|release| release.to_ascii_lowercase())
            .collect()
    }

    /// Rejects a malformed `RELEASE@BUILD`.
    pub(crate) fn check_build_names(&self) -> anyhow::Result<()> {
        let is_allowed = |ch: char| ch.is_ascii_alphanumeric() || ['.', '-', '_'].contains(&ch);
        for name in self.releases() {
            if let (release, Some(build)) = split_build(&name) {
                ensure!(
                    !release.is_empty() && !build.is_empty() && build.chars().all(is_allowed),
                    "invalid release `{name}`: expected RELEASE@BUILD, such as `1.4@previous`, where BUILD consists of \
                     letters, digits, `.`, `-` and `_`"
                );
            }
        }
        Ok(())
    }

    /// Fails if a named build has no binary or image of its own. With the default binary in its place, an upgrade
    /// would pass without having been tested. The built-in store serves as every build if no binaries are given.
    pub fn reject_missing_builds(&self, binaries: &Programs) -> anyhow::Result<()> {
        let is_built_in = keyquake_systems::facts(self.cluster.system).is_built_in;
        if is_built_in && binaries.all().next().is_none() {
            return Ok(());
        }
        let is_missing = |name: &String| split_build(name).1.is_some() && !binaries.names(name);
        let missing: Vec<_> = self.releases().into_iter().filter(is_missing).collect();
        self.reject_missing_releases(&missing)
    }

    /// Returns the releases that need a binary or image and are not named in `binaries`.
    pub fn unnamed_releases(&self, binaries: &Programs) -> Vec<String> {
        if !keyquake_systems::facts(self.cluster.system).needs_binaries {
            return Vec::new();
        }
        let releases = self.releases().into_iter();
        releases.filter(|name| !binaries.names(name)).collect()
    }

    /// Fails if any releases are `missing`. The error names all of them, and the options that provide them.
    pub fn reject_missing_releases(&self, missing: &[String]) -> anyhow::Result<()> {
        let names = match missing {
            [] => return Ok(()),
            [only] => only.clone(),
            [others @ .., last] => format!("{} or {last}", others.join(", ")),
        };
        let options: Vec<String> = missing
            .iter()
            .map(|release| format!("--binary {release}=PATH"))
            .collect();
        let alternative = if self.cluster.runtime.is_process() {
            ""
        } else {
            ", or --image RELEASE=NAME for each"
        };
        bail!(
            "no build of {} was given for release {names}; add {}{alternative}",
            self.cluster.system,
            options.join(" "),
        )
    }
}
