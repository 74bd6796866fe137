//! Divides a campaign's trials among the kinds of test that its file allows.
//!
//! The kind is decided before candidate plans are compared by coverage. Coverage alone prefers the plans with the most
//! features, such as five nodes with several Raft groups. Those trials are the most expensive, and they can't test the
//! rollout.

use std::collections::BTreeSet;
use std::fmt::Display;

use keyquake_nemesis::SeededRng;
use keyquake_operator::{Release, split_build};
use keyquake_plan::Encryption;
use keyquake_plan::generate::TrialSchedule;
use keyquake_plan::untried::OPERATOR;

use super::file::Combine;
use super::named::{Named, NamedKind};

/// The smallest cluster that tolerates the failure of a node.
const TOLERANT_NODES: u16 = 3;
/// For a store with the encryption rollout, one in this many trials may use any cluster size. The others use a small
/// cluster, because most of the rollout's rules concern a single member.
const ANY_SIZE_EVERY: u64 = 3;
/// One in this many tests of the key lifecycle may use a KEK file. The others use a KMS, whose faults and KEK rotations
/// matter only while keys change.
const ANY_KEK_EVERY: u64 = 4;
/// Snapshot intervals with which a node that is away for a few seconds learns of key changes from a snapshot.
const FREQUENT_SNAPSHOTS: [u64; 2] = [200, 500];

/// The kind of test that a trial concentrates on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Focus {
    /// Operator steps in a single Raft group: the encryption rollout, or the maintenance tasks of a store file.
    Steps,
    /// Like `Steps`, but the rollout starts from plaintext.
    Migration,
    /// Like `Steps`, but a running node misses some of the steps, and catches up from a snapshot.
    CatchUp,
    /// Like `Steps`, but most steps test a startup guard.
    Guards,
    /// Operator steps that rewrap, rewrite and retire keys, or that run during KMS faults.
    Lifecycle,
    /// Operator steps in several Raft groups.
    GroupSteps,
    /// Only faults, in a single Raft group.
    Faults,
    /// Only faults, in several Raft groups.
    GroupFaults,
    /// Only faults, some of which outlast the store's recovery bound, in a single Raft group.
    Sustained,
    /// Only faults, most of which degrade links, in a single Raft group.
    Links,
    /// The maintenance tasks of a store file, under crashes and on full disks.
    Tasks,
    /// Crashes in quick succession, on any subset of a cluster.
    Crashes,
    /// Kills and clean restarts of a single node that stores the largest values.
    StandaloneKills,
    /// Power losses and clean restarts of a single node, where no replica can mask a lost write.
    StandalonePowerLosses,
    /// Repeated leader changes under full load.
    Failover,
    /// A paused follower that falls far enough behind to need a snapshot.
    Lag,
    /// Crashes at the disk operations of a store file's tasks and key rotations.
    CrashPoints,
    /// Restarts of an encrypted store before its first write.
    Empty,
    /// Like `Empty`, with the steps of a store file.
    EmptySteps,
    /// Any one workload at full speed.
    FullSpeed,
    /// Like `FullSpeed`, while the tasks of a store file follow each other.
    FullSpeedTasks,
}

/// The number of trials of each kind in one round.
type Shares = &'static [(Focus, usize)];

/// The round of a store with the encryption rollout, which has by far the most rules to test.
const ROLLOUT_ROUND: Shares = &[
    (Focus::Steps, 2),
    (Focus::Guards, 1),
    (Focus::CatchUp, 1),
    (Focus::Migration, 1),
    (Focus::Lifecycle, 2),
    (Focus::GroupSteps, 1),
    (Focus::Faults, 1),
    (Focus::GroupFaults, 1),
    (Focus::Sustained, 1),
    (Focus::Links, 1),
];

/// The round of any other store.
const STORE_FILE_ROUND: Shares = &[
    (Focus::Steps, 3),
    (Focus::Tasks, 2),
    (Focus::Crashes, 2),
    (Focus::StandaloneKills, 1),
    (Focus::StandalonePowerLosses, 1),
    (Focus::Failover, 1),
    (Focus::Lag, 1),
    (Focus::Faults, 2),
    (Focus::Sustained, 1),
    (Focus::Links, 1),
];

/// The trials that a campaign adds to each of these rounds. A gate has time for only a few random trials.
const ROLLOUT_CAMPAIGN: Shares = &[(Focus::Empty, 1), (Focus::FullSpeed, 1)];
const STORE_FILE_CAMPAIGN: Shares = &[
    (Focus::CrashPoints, 3),
    (Focus::EmptySteps, 1),
    (Focus::FullSpeedTasks, 2),
];

/// The kinds that remain in the current round. Unlike independent random choices, rounds give a short campaign its
/// share of each kind.
#[derive(Default)]
pub(super) struct FocusRound(Vec<Focus>);

impl FocusRound {
    pub fn next(&mut self, rng: &mut SeededRng, has_rollout: bool, is_campaign: bool) -> Focus {
        if self.0.is_empty() {
            let (common, added) = if has_rollout {
                (ROLLOUT_ROUND, ROLLOUT_CAMPAIGN)
            } else {
                (STORE_FILE_ROUND, STORE_FILE_CAMPAIGN)
            };
            let shares = common.iter().chain(added.iter().filter(|_| is_campaign));
            self.0
                .extend(shares.flat_map(|&(focus, count)| vec![focus; count]));
        }
        rng.one_of(&mut self.0).expect("a round is not empty")
    }
}

impl Focus {
    /// Returns the closest kind of test that `combine` allows.
    pub fn within(self, combine: &Combine) -> Focus {
        // File triggers need the disks that a campaign mounts only for the faults that its file lists.
        let has_disks = combine.runtime.iter().all(|runtime| runtime.is_process())
            && combine.fault_kinds().iter().any(|kind| kind.needs_power);
        match self {
            Focus::CrashPoints if !has_disks => Focus::Tasks,
            _ => self,
        }
    }

    /// Returns whether the trial has operator steps, if the campaign file lists them.
    pub fn operates(self) -> bool {
        matches!(
            self,
            Focus::Steps
                | Focus::Migration
                | Focus::CatchUp
                | Focus::Guards
                | Focus::Lifecycle
                | Focus::GroupSteps
                | Focus::Tasks
                | Focus::CrashPoints
                | Focus::EmptySteps
                | Focus::FullSpeedTasks
        )
    }

    pub fn schedule(self) -> TrialSchedule {
        match self {
            Focus::Sustained => TrialSchedule::Sustained,
            Focus::Links => TrialSchedule::Links,
            Focus::Guards => TrialSchedule::Guards,
            Focus::Lifecycle => TrialSchedule::Kms,
            Focus::Tasks => TrialSchedule::Tasks,
            Focus::Crashes | Focus::StandalonePowerLosses => TrialSchedule::Crashes,
            Focus::StandaloneKills => TrialSchedule::LateCrashes,
            Focus::Failover => TrialSchedule::Failover,
            Focus::Lag => TrialSchedule::Lag,
            Focus::CrashPoints => TrialSchedule::CrashPoints,
            Focus::Empty | Focus::EmptySteps => TrialSchedule::Empty,
            Focus::FullSpeed | Focus::FullSpeedTasks => TrialSchedule::FullSpeed,
            _ => TrialSchedule::Random,
        }
    }

    /// Removes the values of `combine` that don't suit this kind of test, unless they are [`overdue`].
    pub fn narrow(self, combine: &Combine, overdue: &BTreeSet<Named>) -> Combine {
        if self == Focus::Lifecycle {
            return for_lifecycle(combine).unwrap_or_else(|| Focus::Steps.narrow(combine, overdue));
        }
        let mut narrowed = combine.clone();
        let wants_groups = matches!(self, Focus::GroupSteps | Focus::GroupFaults);
        // Leader placements can only be tried with several groups.
        if wants_groups || !overdue.iter().any(|named| named.kind == NamedKind::Leaders) {
            let suits = |groups: &u16| (*groups > 1) == wants_groups;
            prefer(&mut narrowed.groups, NamedKind::Groups, overdue, suits);
        }
        if matches!(self, Focus::Steps | Focus::Migration | Focus::CatchUp) && has_operator(combine)
        {
            // With keys, the steps on release 9 would test the lifecycle instead.
            let suits = |release: &String| !is_release_9(release);
            prefer(&mut narrowed.release, NamedKind::Release, overdue, suits);
        }
        if self == Focus::Guards && has_operator(combine) {
            // Only the last stage of the rollout has all guards.
            let suits = |release: &String| split_build(release).0 == Release::DEFAULT.as_str();
            prefer(&mut narrowed.release, NamedKind::Release, overdue, suits);
        }
        match self {
            Focus::CatchUp
            | Focus::Sustained
            | Focus::Links
            | Focus::Failover
            | Focus::Lag
            | Focus::FullSpeed
            | Focus::FullSpeedTasks
            | Focus::Tasks => {
                prefer_small_cluster(&mut narrowed, overdue);
            }
            Focus::CrashPoints | Focus::Empty | Focus::EmptySteps => {
                prefer(&mut narrowed.nodes, NamedKind::Nodes, overdue, |nodes| {
                    *nodes <= TOLERANT_NODES
                });
                // Other trials cover the remaining levels, even if they are overdue.
                let encrypts =
                    |level: &Encryption| matches!(level, Encryption::Storage | Encryption::Raft);
                prefer(
                    &mut narrowed.encryption,
                    NamedKind::Encryption,
                    &BTreeSet::new(),
                    encrypts,
                );
            }
            Focus::Crashes | Focus::StandaloneKills | Focus::StandalonePowerLosses => {
                let suits = |nodes: &u16| (*nodes > 1) == (self == Focus::Crashes);
                prefer(&mut narrowed.nodes, NamedKind::Nodes, overdue, suits);
            }
            _ => {}
        }
        narrowed
    }

    /// Narrows a test of the key lifecycle to the releases that support a KMS, if there are any.
    pub fn prefer_kms_releases(
        self,
        combine: &mut Combine,
        with_kms: &[String],
        overdue: &BTreeSet<Named>,
    ) {
        if self == Focus::Lifecycle {
            let suits = |release: &String| with_kms.contains(release);
            prefer(&mut combine.release, NamedKind::Release, overdue, suits);
        }
    }

    /// Narrows `combine` further for a store with the encryption rollout.
    pub fn narrow_for_rollout(
        self,
        combine: &mut Combine,
        overdue: &BTreeSet<Named>,
        rng: &mut SeededRng,
    ) {
        if self == Focus::Guards || !rng.once_in(ANY_SIZE_EVERY) {
            prefer_small_cluster(combine, overdue);
        }
        if has_operator(combine) {
            let suits = |level: &Encryption| match self {
                Focus::Migration => *level == Encryption::Off,
                // A trial that starts from plaintext rarely has time to reach the later phases.
                Focus::Steps | Focus::GroupSteps => *level != Encryption::Off,
                Focus::CatchUp => matches!(level, Encryption::Storage | Encryption::Raft),
                Focus::Guards => *level == Encryption::Raft,
                _ => true,
            };
            prefer(
                &mut combine.encryption,
                NamedKind::Encryption,
                overdue,
                suits,
            );
        }
        if self == Focus::Lifecycle && !rng.once_in(ANY_KEK_EVERY) {
            prefer(&mut combine.kms, NamedKind::Kms, overdue, |source| {
                source.0.is_some()
            });
        }
        let needs_snapshots = matches!(self, Focus::Guards | Focus::CatchUp | Focus::Links)
            || (self == Focus::Steps && rng.once_in(2));
        if needs_snapshots && combine.snapshot_every.is_empty() {
            combine.snapshot_every = FREQUENT_SNAPSHOTS.to_vec();
        }
    }
}

/// Returns the settings that the next trial may use regardless of its focus.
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

fn is_release_9(release: &str) -> bool {
    split_build(release).0 == Release::R9.as_str()
}

fn has_operator(combine: &Combine) -> bool {
    combine.faults.iter().any(|name| name == OPERATOR)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn combine(text: &str) -> Combine {
        toml::from_str(text).unwrap()
    }

    #[test]
    fn each_round_has_every_kind() {
        let (mut round, mut rng) = (FocusRound::default(), SeededRng::new([1; 32], 1));
        for (has_rollout, shares, trials, with_steps) in [
            (true, ROLLOUT_ROUND, 12, 8),
            (false, STORE_FILE_ROUND, 15, 5),
        ]
        .repeat(2)
        {
            let kinds =
                Vec::from_iter((0..trials).map(|_| round.next(&mut rng, has_rollout, false)));
            for (focus, count) in shares {
                assert_eq!(kinds.iter().filter(|one| *one == focus).count(), *count);
            }
            assert_eq!(
                kinds.iter().filter(|one| one.operates()).count(),
                with_steps
            );
        }
    }

    fn narrow(focus: Focus, all: &Combine, planned: &BTreeSet<Named>) -> String {
        let overdue = overdue(all, planned);
        let mut narrowed = focus.narrow(all, &overdue);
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
        assert_eq!(narrow(Focus::Steps, &all, &planned), "[3] [1] 6f");
        assert_eq!(narrow(Focus::GroupFaults, &all, &planned), "[3] [3] 9 6f");
        planned.insert(Named::new(NamedKind::Fault, OPERATOR));
        assert_eq!(narrow(Focus::Steps, &all, &planned), "[3, 5] [1, 3] 9 6f");
    }

    #[test]
    fn migration_starts_from_plaintext() {
        let mut all = combine("encryption = [\"off\", \"raft\"]\nfaults = [\"operator\"]");
        let mut rng = SeededRng::new([1; 32], 1);
        Focus::Migration.narrow_for_rollout(&mut all, &BTreeSet::new(), &mut rng);
        assert_eq!(all.encryption, [Encryption::Off]);
    }

    #[test]
    fn keeps_a_list_without_suitable_values() {
        let all =
            combine("nodes = [1, 2]\ngroups = [2, 3]\nrelease = [\"9\"]\nfaults = [\"operator\"]");
        let planned = BTreeSet::new();
        assert_eq!(narrow(Focus::Lifecycle, &all, &planned), "[1, 2] [2, 3] 9");
    }
}
