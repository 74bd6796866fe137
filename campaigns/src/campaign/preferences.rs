//! Narrows the settings of a campaign file to those that suit a kind of trial.

use std::collections::BTreeSet;
use std::fmt::Display;

use keyquake_nemesis::SeededRng;
use keyquake_plan::Encryption;
use keyquake_plan::generate::{
    ClusterSize, HostCapabilities, Preferences, Snapshots, TrialKind, is_release_9,
};
use keyquake_plan::untried::OPERATOR;
use keyquake_systems::StoreFacts;

use super::file::Combine;
use super::named::{Named, NamedKind};

/// The smallest cluster that tolerates the failure of a node.
pub(super) const TOLERANT_NODES: u16 = 3;
/// Unless its kind decides, one in this many trials may use any cluster size. The others use a small cluster, because
/// most rules concern a single member.
const ANY_SIZE_EVERY: u64 = 3;
/// One in this many tests of the key lifecycle may use a KEK file. The others use a KMS, whose faults and KEK rotations
/// matter only while keys change.
const ANY_KEK_EVERY: u64 = 4;
/// Snapshot intervals with which a node that is away for a few seconds learns of key changes from a snapshot.
pub(super) const FREQUENT_SNAPSHOTS: [u64; 2] = [200, 500];

/// Returns the closest kind that the host allows.
pub(super) fn within(kind: &'static TrialKind, host: HostCapabilities<'_>) -> &'static TrialKind {
    kind.without_disks.filter(|_| !host.power).unwrap_or(kind)
}

/// Removes the values of `combine` that don't suit a kind, unless they are [`overdue`].
pub(super) fn narrow(
    combine: &mut Combine,
    kind: &TrialKind,
    store: &StoreFacts,
    kms_releases: &[String],
    overdue: &BTreeSet<Named>,
    rng: &mut SeededRng,
) {
    let prefers = &kind.prefers;
    match for_lifecycle(combine).filter(|_| prefers.has_lifecycle) {
        Some(narrowed) => *combine = narrowed,
        None => narrow_cluster(combine, prefers, overdue),
    }
    if matches!(prefers.size, ClusterSize::Any | ClusterSize::Several)
        && !rng.once_in(ANY_SIZE_EVERY)
    {
        prefer_small_cluster(combine, overdue);
    }
    if has_operator(combine) {
        let suits = |level: &Encryption| prefers.levels.contains(level);
        prefer(
            &mut combine.encryption,
            NamedKind::Encryption,
            overdue,
            suits,
        );
    }
    if prefers.has_lifecycle {
        let suits = |release: &String| kms_releases.contains(release);
        prefer(&mut combine.release, NamedKind::Release, overdue, suits);
        if !rng.once_in(ANY_KEK_EVERY) {
            prefer(&mut combine.kms, NamedKind::Kms, overdue, |source| {
                source.0.is_some()
            });
        }
    }
    let needs_snapshots = match prefers.snapshots {
        Snapshots::Any => false,
        Snapshots::OftenFrequent => rng.once_in(2),
        Snapshots::Frequent => true,
    };
    if needs_snapshots && store.takes_snapshots && combine.snapshot_every.is_empty() {
        combine.snapshot_every = FREQUENT_SNAPSHOTS.to_vec();
    }
}

fn narrow_cluster(combine: &mut Combine, prefers: &Preferences, overdue: &BTreeSet<Named>) {
    // Leader placements can only be tried with several groups.
    if prefers.has_groups || !overdue.iter().any(|named| named.kind == NamedKind::Leaders) {
        let suits = |groups: &u16| (*groups > 1) == prefers.has_groups;
        prefer(&mut combine.groups, NamedKind::Groups, overdue, suits);
    }
    if has_operator(combine) {
        let suits = |release: &String| (prefers.release)(release);
        prefer(&mut combine.release, NamedKind::Release, overdue, suits);
    }
    if prefers.is_encrypted {
        let suits = |level: &Encryption| *level >= Encryption::Storage;
        prefer(
            &mut combine.encryption,
            NamedKind::Encryption,
            &BTreeSet::new(),
            suits,
        );
    }
    let sizes = match prefers.size {
        ClusterSize::Any => return,
        ClusterSize::Tolerant => return prefer_small_cluster(combine, overdue),
        ClusterSize::Single => 1..=1,
        ClusterSize::Several => 2..=u16::MAX,
        ClusterSize::AtMostThree => 1..=TOLERANT_NODES,
    };
    prefer(&mut combine.nodes, NamedKind::Nodes, overdue, |nodes| {
        sizes.contains(nodes)
    });
}

/// Returns the settings that the next trial may use regardless of its kind.
///
/// A verdict is inconclusive until every value of the campaign file has been tried. So once all faults are `planned`,
/// the remaining settings don't wait for a trial of the right kind, which a short gate might never have.
pub(super) fn overdue(combine: &Combine, planned: &BTreeSet<Named>) -> BTreeSet<Named> {
    let mut faults = Named::all(NamedKind::Fault, &combine.faults);
    if !faults.all(|fault| planned.contains(&fault)) {
        return BTreeSet::new();
    }
    Named::all(NamedKind::Nodes, &combine.nodes)
        .chain(Named::all(NamedKind::Groups, &combine.groups))
        .chain(Named::all(NamedKind::Leaders, &combine.leaders))
        .chain(Named::all(NamedKind::Release, &combine.release))
        .chain(Named::all(NamedKind::Encryption, &combine.encryption))
        .chain(Named::all(NamedKind::Kms, &combine.kms))
        .filter(|named| !planned.contains(named))
        .collect()
}

/// Narrows `combine` to its smallest cluster that tolerates a failure. A single node has no replication to test, and
/// additional nodes make a trial more expensive.
fn prefer_small_cluster(combine: &mut Combine, overdue: &BTreeSet<Named>) {
    let sizes = combine.nodes.iter().copied();
    let smallest = sizes.filter(|nodes| *nodes >= TOLERANT_NODES).min();
    let suits = |nodes: &u16| Some(*nodes) == smallest;
    prefer(&mut combine.nodes, NamedKind::Nodes, overdue, suits);
}

/// Removes the values that are neither suitable nor overdue. Does nothing if no value is suitable.
fn prefer<T: Display>(
    values: &mut Vec<T>,
    kind: NamedKind,
    overdue: &BTreeSet<Named>,
    suits: impl Fn(&T) -> bool,
) {
    if values.iter().any(&suits) {
        values.retain(|value| suits(value) || overdue.contains(&Named::new(kind, value)));
    }
}

/// Narrows `combine` to the values that a test of the key lifecycle needs: release 9, an encryption level other than
/// `off`, and a single Raft group. Returns `None` if `combine` has no such combination or does not list `operator`.
pub(super) fn for_lifecycle(combine: &Combine) -> Option<Combine> {
    let mut narrowed = combine.clone();
    narrowed.release.retain(|release| is_release_9(release));
    narrowed
        .encryption
        .retain(|level| *level != Encryption::Off);
    narrowed.groups.retain(|groups| *groups == 1);
    let has_one_group = combine.groups.is_empty() || !narrowed.groups.is_empty();
    let has_keys = !narrowed.release.is_empty() && !narrowed.encryption.is_empty();
    (has_operator(combine) && has_one_group && has_keys).then_some(narrowed)
}

pub(super) fn has_operator(combine: &Combine) -> bool {
    combine.faults.iter().any(|name| name == OPERATOR)
}

#[cfg(test)]
mod tests {
    use keyquake_plan::generate::kinds;

    use super::*;

    fn combine(text: &str) -> Combine {
        toml::from_str(text).unwrap()
    }

    fn narrowed(kind: &TrialKind, all: &Combine, overdue: &BTreeSet<Named>) -> Combine {
        let store = keyquake_systems::facts(keyquake_systems::SystemName::Reference);
        let (mut narrowed, mut rng) = (all.clone(), SeededRng::new([1; 32], 1));
        super::narrow(&mut narrowed, kind, &store, &[], overdue, &mut rng);
        narrowed
    }

    fn narrow(kind: &TrialKind, all: &Combine, planned: &BTreeSet<Named>) -> String {
        let overdue = overdue(all, planned);
        let mut narrowed = narrowed(kind, all, &overdue);
        prefer_small_cluster(&mut narrowed, &overdue);
        let (nodes, groups, releases) = (narrowed.nodes, narrowed.groups, narrowed.release);
        format!("{nodes:?} {groups:?} {}", releases.join(" "))
    }

    #[test]
    fn keeps_untried_settings_once_all_faults_are_planned() {
        let all = combine(
            "nodes = [1, 3, 5]\ngroups = [1, 3]\nrelease = [\"9\", \"6f\"]\nfaults = [\"operator\"]",
        );
        let mut planned = BTreeSet::from([Named::new(NamedKind::Nodes, 1)]);
        assert_eq!(narrow(&kinds::STEPS, &all, &planned), "[3] [1] 6f");
        assert_eq!(narrow(&kinds::GROUP_FAULTS, &all, &planned), "[3] [3] 9 6f");
        planned.insert(Named::new(NamedKind::Fault, OPERATOR));
        assert_eq!(narrow(&kinds::STEPS, &all, &planned), "[3, 5] [1, 3] 9 6f");
    }

    #[test]
    fn migration_starts_from_plaintext() {
        let all = combine("encryption = [\"off\", \"raft\"]\nfaults = [\"operator\"]");
        let all = narrowed(&kinds::MIGRATION, &all, &BTreeSet::new());
        assert_eq!(all.encryption, [Encryption::Off]);
    }

    #[test]
    fn keeps_a_list_without_suitable_values() {
        let all =
            combine("nodes = [1, 2]\ngroups = [2, 3]\nrelease = [\"9\"]\nfaults = [\"operator\"]");
        let planned = BTreeSet::new();
        assert_eq!(narrow(&kinds::LIFECYCLE, &all, &planned), "[1, 2] [2, 3] 9");
    }
}
