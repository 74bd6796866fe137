//! The definition of a kind of trial.

use std::time::Duration;

use keyquake_nemesis::FaultKind;
use keyquake_operator::{Release, split_build};
use keyquake_systems::StoreFacts;

use super::draft::{Draft, Request};
use super::script::TrialScript;
use super::variety::WorkloadSet;
use super::{rollout, swarm};
use crate::{Encryption, Plan};

/// A set of fault kinds, defined by a predicate.
pub type FaultClass = fn(&FaultKind) -> bool;

/// What a trial concentrates on, and how its plan is generated.
pub struct TrialKind {
    pub name: &'static str,
    /// The number of trials per round, which is 0 if the store cannot run the kind.
    pub share: fn(&StoreFacts) -> usize,
    /// Whether gates use the kind too. They have time for only a few random trials.
    pub is_in_gates: bool,
    /// Whether the kind depends on its load. Otherwise, most of a campaign's trials get a [light](super::light) one.
    pub keeps_load: bool,
    pub prefers: Preferences,
    /// Whether the trial has operator steps, if the campaign file lists them.
    pub has_steps: fn(&StoreFacts) -> bool,
    /// The trial has one fault of each of these classes, if the campaign file lists one.
    pub faults: &'static [FaultClass],
    pub other_faults: OtherFaults,
    /// The kind to use instead if the campaign does not mount the disks that file triggers need.
    pub without_disks: Option<&'static TrialKind>,
    pub(super) workloads: WorkloadSet,
    /// Sets the schedule, and adapts the load to it.
    pub(super) schedule: fn(&mut Draft<'_>),
    /// Replaces `schedule` if the plan has steps of the encryption rollout. These need a predictable cluster, so their
    /// faults neither overlap nor hit a majority.
    pub(super) rollout: fn(&mut Draft<'_>) -> anyhow::Result<()>,
    /// A schedule that aims at specific events. If it adds no entry, one of the other two is used.
    pub(super) script: Option<fn(TrialScript<'_, '_>)>,
}

/// The faults that a trial has in addition to those of its classes.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum OtherFaults {
    Any,
    /// At least one [stops nodes](FaultKind::stops_nodes).
    Stopping,
    /// Only those that no trial has had yet.
    Untried,
    None,
}

/// The settings that suit a kind. Each applies only if the campaign file lists a matching value.
#[derive(Clone, Copy)]
pub struct Preferences {
    pub size: ClusterSize,
    /// Whether to use several Raft groups instead of one.
    pub has_groups: bool,
    /// The releases on which operator steps start.
    pub release: fn(&str) -> bool,
    /// The encryption levels from which operator steps start. An empty list allows all.
    pub levels: &'static [Encryption],
    /// Whether the data is encrypted from the start, even if other levels are still untried.
    pub is_encrypted: bool,
    /// Whether to use a release with the key lifecycle, and usually a KMS.
    pub has_lifecycle: bool,
    pub snapshots: Snapshots,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum ClusterSize {
    Any,
    Single,
    Several,
    /// The smallest cluster that tolerates the failure of a node.
    Tolerant,
    AtMostThree,
}

/// Whether snapshots are so frequent that a node needs one after a few seconds of absence.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Snapshots {
    /// The seed decides.
    Any,
    OftenFrequent,
    Frequent,
}

impl Preferences {
    pub(super) const NONE: Preferences = Preferences {
        size: ClusterSize::Any,
        has_groups: false,
        release: |_| true,
        levels: &[],
        is_encrypted: false,
        has_lifecycle: false,
        snapshots: Snapshots::Any,
    };

    /// With keys, the steps on release 9 would test the lifecycle instead of the rollout.
    pub(super) const ROLLOUT: Preferences = Preferences {
        release: |release| !is_release_9(release),
        ..Preferences::NONE
    };

    pub(super) const fn of_size(size: ClusterSize) -> Preferences {
        Preferences {
            size,
            ..Preferences::NONE
        }
    }
}

impl TrialKind {
    /// The defaults of the other fields: random faults without steps.
    pub(super) const BASE: TrialKind = TrialKind {
        name: "",
        share: |_| 0,
        is_in_gates: true,
        keeps_load: false,
        prefers: Preferences::NONE,
        has_steps: |_| false,
        faults: &[],
        other_faults: OtherFaults::Any,
        without_disks: None,
        workloads: WorkloadSet::Rotating,
        schedule: swarm::random,
        rollout: rollout::random,
        script: None,
    };

    /// Checks whether the kind exists only to cause specific events.
    pub fn is_scripted(&self) -> bool {
        self.script.is_some()
    }

    pub(super) fn generate(
        &self,
        request: Request<'_>,
        seed: u64,
        time: Duration,
    ) -> anyhow::Result<Plan> {
        let mut draft = Draft::new(request, seed, time, self.workloads)?;
        if let Some(script) = self.script {
            let before = draft.plan.clone();
            script(TrialScript::new(&mut draft));
            if !draft.plan.faults.is_empty() {
                return Ok(draft.finish());
            }
            draft.plan = before;
        }
        if draft.allowed.has_steps && draft.store.has_rollout {
            (self.rollout)(&mut draft)?;
        } else {
            (self.schedule)(&mut draft);
        }
        Ok(draft.finish())
    }
}

impl PartialEq for TrialKind {
    fn eq(&self, other: &TrialKind) -> bool {
        self.name == other.name
    }
}

pub fn is_release_9(release: &str) -> bool {
    split_build(release).0 == Release::R9.as_str()
}

/// Returns the stages of one release, or of a list of `NODE=RELEASE`.
pub(super) fn stages(releases: &str) -> impl Iterator<Item = Release> {
    releases
        .split([',', '='])
        .filter_map(|name| split_build(name).0.parse().ok())
}
