//! Determines which faults and settings a campaign file can list, given what the store supports and the host allows.

use std::collections::{BTreeMap, BTreeSet};

use keyquake_cluster::KmsKind;
use keyquake_nemesis::{FAULTS, FaultKind};
use keyquake_operator::CATALOGUE;
use keyquake_plan::untried::OPERATOR;
use keyquake_plan::{Encryption, Programs, RuntimeName};
use keyquake_runner::HostSupport;
use keyquake_systems::SystemName;

use super::file::{Combine, DEFAULT_VARIANT};
use super::kms::{KekSource, any_build_has_kms};
use super::named::{Named, NamedKind, by_kind};

/// The cluster sizes: a single node, the smallest cluster that tolerates one failure, and the smallest that tolerates
/// two.
const NODES: [u16; 3] = [1, 3, 5];
/// The Raft group counts to test, for stores that support multiple groups.
const GROUPS: [u16; 2] = [1, 3];

/// The faults and settings that trials of a store can use on this host. A list is empty if the store has no such
/// setting.
pub struct Available {
    pub nodes: Vec<u16>,
    usual_size: u16,
    pub groups: Vec<u16>,
    pub encryption: Vec<Encryption>,
    pub kms: Vec<KekSource>,
    pub variants: Vec<String>,
    pub faults: Vec<&'static FaultKind>,
    pub has_operator: bool,
    /// The unavailable faults and KMS servers, grouped by the reason they are excluded.
    pub excluded: BTreeMap<String, Vec<&'static str>>,
}

impl Available {
    /// Determines what this host and the given builds support.
    pub fn on_this_host(
        system: SystemName,
        binaries: &Programs,
        host: &HostSupport,
        runtimes: &[RuntimeName],
    ) -> Available {
        let has_kms = keyquake_systems::facts(system).is_built_in
            || any_build_has_kms(system, binaries) == Some(true);
        let mut available =
            Available::of_build(system, has_kms, |kind| host.prevents(kind, runtimes));
        for source in std::mem::take(&mut available.kms) {
            match source.host_limit() {
                Some(reason) => available
                    .excluded
                    .entry(reason)
                    .or_default()
                    .push(source.as_str()),
                None => available.kms.push(source),
            }
        }
        available
    }

    /// Determines what this host supports if every trial keeps its key-encryption key in a KMS.
    pub fn with_kms(
        system: SystemName,
        kms: KmsKind,
        host: &HostSupport,
        runtimes: &[RuntimeName],
    ) -> Available {
        // The campaign itself reports a missing server.
        let mut available = Available::of_build(system, true, |kind| {
            host.prevents(kind, runtimes).filter(|_| !kind.needs_kms)
        });
        available.kms = vec![KekSource(Some(kms))];
        available
            .encryption
            .retain(|level| *level != Encryption::Off);
        available
    }

    /// Determines what `system` supports on this host. `host_limit` returns the reason the host cannot inject a given
    /// fault, or `None` if it can.
    pub fn new(system: SystemName, host_limit: impl Fn(&FaultKind) -> Option<String>) -> Available {
        Available::of_build(
            system,
            keyquake_systems::facts(system).is_built_in,
            host_limit,
        )
    }

    pub(super) fn of_build(
        system: SystemName,
        has_kms: bool,
        host_limit: impl Fn(&FaultKind) -> Option<String>,
    ) -> Available {
        let store = keyquake_systems::facts(system);
        let unpromised = unpromised(system, None);
        let (mut faults, mut excluded) = (Vec::new(), BTreeMap::<_, Vec<_>>::new());
        let fits = |kind: &FaultKind| store.cluster_sizes.last() >= Some(&kind.nodes_min);
        for kind in FAULTS
            .into_iter()
            .filter(|kind| fits(kind) && (has_kms || !kind.needs_kms))
        {
            let of_store = unpromised.get(kind.name).cloned();
            match of_store.or_else(|| host_limit(kind)) {
                Some(reason) => excluded.entry(reason).or_default().push(kind.name),
                None => faults.push(kind),
            }
        }
        let mut variants = store.variants.clone();
        if !variants.is_empty() {
            variants.insert(0, DEFAULT_VARIANT.to_owned());
        }
        let encryption = if store.has_rollout {
            use Encryption::{Keys, Off, Raft, Storage};
            vec![Off, Keys, Storage, Raft]
        } else if store.always_encrypts {
            vec![Encryption::Storage]
        } else if store.has_encryption {
            vec![Encryption::Off, Encryption::Storage]
        } else {
            Vec::new()
        };
        Available {
            nodes: BTreeSet::from(NODES.map(|size| store.nearest_size(size)))
                .into_iter()
                .collect(),
            usual_size: store.usual_size(),
            groups: GROUPS
                .into_iter()
                .filter(|_| store.has_raft_groups)
                .collect(),
            has_operator: store.has_steps(),
            encryption,
            kms: KekSource::all().filter(|_| has_kms).collect(),
            variants,
            faults,
            excluded,
        }
    }

    /// Returns the names to list under `faults` in a campaign file. All partition faults are listed under one family
    /// name, and so are all KMS faults, because their many variants would otherwise crowd out the other faults.
    pub fn fault_names(&self) -> Vec<&'static str> {
        let family = |name: &'static str| {
            let stands_for_name = |family: &&str| {
                let kinds = CATALOGUE.family(family).unwrap_or_default();
                let is_complete = kinds.iter().all(|kind| self.faults.contains(kind));
                is_complete && kinds.iter().any(|kind| kind.name == name)
            };
            ["partition", "kms"]
                .into_iter()
                .find(stands_for_name)
                .unwrap_or(name)
        };
        let mut names: Vec<_> = self.faults.iter().map(|kind| family(kind.name)).collect();
        names.dedup();
        names.extend(self.has_operator.then_some(OPERATOR));
        names
    }

    /// Returns the available faults and settings that the `[combine]` table never selects, grouped by their key in the
    /// campaign file.
    pub fn unused(&self, combine: &Combine) -> BTreeMap<String, Vec<String>> {
        fn missing<T: PartialEq + Clone>(all: &[T], listed: &[T], default: T) -> Vec<T> {
            let default = [default];
            let used = if listed.is_empty() { &default } else { listed };
            all.iter()
                .filter(|one| !used.contains(one))
                .cloned()
                .collect()
        }
        let kinds = combine.fault_kinds();
        let faults = self.faults.iter().filter(|kind| !kinds.contains(kind));
        let is_operator_unused =
            self.has_operator && !combine.faults.iter().any(|name| name == OPERATOR);
        // A store with a single level always uses it.
        let default_level = match self.encryption[..] {
            [only] => only,
            _ => Encryption::default(),
        };
        let encryption = missing(&self.encryption, &combine.encryption, default_level);
        let variants = missing(&self.variants, &combine.variant, DEFAULT_VARIANT.to_owned());
        // All group counts above one exercise the same code, so listing one of them covers the others.
        let has_groups = combine.groups.iter().any(|groups| *groups > 1);
        let groups = self
            .groups
            .iter()
            .filter(|groups| **groups > 1 && !has_groups);
        let unused: Vec<Named> = Named::all(NamedKind::Fault, faults)
            .chain(Named::all(
                NamedKind::Fault,
                is_operator_unused.then_some(OPERATOR),
            ))
            .chain(Named::all(NamedKind::Encryption, encryption))
            .chain(Named::all(
                NamedKind::Nodes,
                missing(&self.nodes, &combine.nodes, self.usual_size),
            ))
            .chain(Named::all(
                NamedKind::Kms,
                missing(&self.kms, &combine.kms, KekSource::FILE),
            ))
            .chain(Named::all(NamedKind::Groups, groups))
            .chain(Named::all(NamedKind::Variant, variants))
            .collect();
        by_kind(&unused)
    }
}

/// Returns the faults that a store does not promise to survive, each with the reason.
pub fn unpromised(system: SystemName, variant: Option<&str>) -> BTreeMap<&'static str, String> {
    let mut faults = BTreeMap::new();
    let varied = variant.and_then(|name| system.with_variant(name));
    for (name, reason) in keyquake_systems::facts(varied.unwrap_or(system)).unpromised_faults {
        for kind in CATALOGUE.family(&name).unwrap_or_default() {
            faults.insert(kind.name, reason.clone());
        }
    }
    faults
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::campaign::file::CampaignFile;

    #[test]
    fn lists_the_values_that_a_file_does_not_use() {
        let text = "format = 1\nsystem = \"nats\"\n[combine]\nnodes = [3, 5]\nfaults = [\"partition\", \"kill\"]\n";
        let file = CampaignFile::parse(text).unwrap();
        let no_clocks = |kind: &FaultKind| kind.needs_clocks.then(|| "no ptrace".to_owned());
        let unused = Available::new(file.system, no_clocks).unused(&file.combine);
        let unused: Vec<String> = unused
            .iter()
            .flat_map(|(kind, values)| values.iter().map(move |value| format!("{kind} {value}")))
            .collect();
        for value in [
            "fault power-loss",
            "fault operator",
            "encryption storage",
            "nodes 1",
        ] {
            assert!(unused.iter().any(|one| one == value), "{value}: {unused:?}");
        }
        for value in [
            "fault clock",
            "fault partition-one",
            "encryption raft",
            "nodes 5",
            "groups 3",
        ] {
            assert!(unused.iter().all(|one| one != value), "{value}: {unused:?}");
        }
    }
}
