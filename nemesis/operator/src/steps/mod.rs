//! The operator steps, one per file. A step implements the same trait as a fault, but is never undone.

mod admin;
mod halting;
mod kek;
mod kms_start;
mod member;
mod outcome;
mod reachability;
mod reported_keys;
mod roll;
mod rotation;
mod save;
mod split;
mod standstill;
mod starting;
mod transfer;

use keyquake_cluster::NodeSpec;
use keyquake_nemesis::{
    CallKind, Catalogue, Context, Fault, FaultKind, Field, InFlight, PlannedFault, Target,
};
use keyquake_rollout::{Call, KekFile, Release, Setup, SidecarPath, Switch};

use crate::groups::LeaderKeeper;
use crate::maintenance::{CRASH_POINTS, KeyStep, ROTATE_KEY, TASK, check_step};
use crate::operator::{Operator, RaftGroups, Releases};
use crate::request::planned;
use crate::rollout::{Expect, Rollout};

pub use admin::ADMIN;
pub use kek::{DESTROY_KEK, ROTATE_KEK};
pub use member::MEMBER;
pub use roll::ROLL;
pub use rotation::Rotations;
pub use save::SAVE;
pub use split::SPLIT;
pub use transfer::{TRANSFER, transferred_group};

pub(crate) use starting::Start;

/// The constructor of a step, given an entry with resolved nodes.
type Make =
    for<'a> fn(&'a Supervision<'a>, ResolvedEntry<'_>) -> Result<Box<dyn Fault + 'a>, String>;

/// Every step with its constructor.
const MAKERS: &[(&FaultKind, Make)] = &[
    (&ROLL, roll::make),
    (&ADMIN, admin::make),
    (&MEMBER, member::make),
    (&TRANSFER, transfer::make),
    (&SPLIT, split::make),
    (&SAVE, save::make),
    (&ROTATE_KEK, kek::rotate),
    (&DESTROY_KEK, kek::destroy),
    (&ROTATE_KEY, refused),
    (&TASK, refused),
    (&CRASH_POINTS, refused),
];

impl KeyStep {
    /// Returns the entry of a plan. Only the crashes have a single target, which is `node`.
    pub fn entry(self, node: u16) -> PlannedFault {
        match self.is_crash() {
            true => planned(0, &CRASH_POINTS, Target::Nodes(vec![node]), &self.details()),
            false => planned(0, &ROLL, Target::All, &self.details()),
        }
    }
}

static STEPS: [&FaultKind; MAKERS.len()] = FaultKind::listed(MAKERS);

/// Everything that a plan can name: faults, steps, calls and queries.
pub static CATALOGUE: Catalogue = Catalogue {
    steps: &STEPS,
    calls: &[
        call(Call::Bootstrap, Some(STORAGE_KEY)),
        call(Call::EnableStorageEnvelope, Some(STORAGE_CUTOVER)),
        call(Call::EnableRaftEnvelope, Some(RAFT_CUTOVER)),
        call(Call::RotateStorage, Some(STORAGE_KEY)),
        call(Call::RotateRaft, Some(RAFT_KEY)),
        call(Call::RegisterWriter, None),
        call(Call::Resync, None),
        call(Call::RewrapDeks, None),
        call(Call::Rewrite, None),
        call(Call::RetireDek, None),
        call(Call::RetireRaftDek, None),
    ],
    queries: &[
        STORAGE_KEY,
        RAFT_KEY,
        STORAGE_CUTOVER,
        RAFT_CUTOVER,
        "capable",
        "leader",
    ],
};

/// The query for the ID of a node's active storage key.
const STORAGE_KEY: &str = "active-storage-key";
/// The query for the ID of a node's active raft key.
const RAFT_KEY: &str = "active-raft-key";
/// The query for whether a node encrypts values.
const STORAGE_CUTOVER: &str = "storage-cutover";
/// The query for the index from which a node encrypts log entries.
const RAFT_CUTOVER: &str = "raft-cutover";

const fn call(call: Call, shown_by: Option<&'static str>) -> CallKind {
    CallKind {
        name: call.as_str(),
        shown_by,
    }
}

/// The outcomes that a plan expects of a step.
const EXPECT: Field = Field::of::<Expect>("expect");
/// The plan fields that set the release and flags of a node that a step starts.
const RELEASE: Field = Field::of::<String>("release");
const ENCRYPTION: Field = Field::of::<Switch>("encryption");
const FLAG: Field = Field::of::<Switch>("flag");
const KEK: Field = Field::of::<KekFile>("kek");
const SIDECAR: Field = Field::of::<SidecarPath>("sidecar");
const ROTATE_ON_STARTUP: Field = Field::of::<Switch>("rotate-on-startup");

/// An entry with its target resolved to nodes.
pub(crate) struct ResolvedEntry<'a> {
    planned: &'a PlannedFault,
    nodes: Vec<u16>,
    /// Tracks whether the step's call is in flight. Set only if a fault may interrupt the call.
    flight: Option<&'a InFlight>,
}

/// Creates the step for an entry.
pub(crate) fn make<'a>(
    supervision: &'a Supervision<'a>,
    planned: &PlannedFault,
    nodes: Vec<u16>,
    flight: Option<&InFlight>,
) -> Result<Box<dyn Fault + 'a>, String> {
    let step = MAKERS.iter().find(|(kind, _)| *kind == planned.kind);
    let (_, make) = step.ok_or_else(|| format!("`{}` is not a step", planned.kind))?;
    let entry = ResolvedEntry {
        planned,
        nodes,
        flight,
    };
    make(supervision, entry)
}

/// Rejects a step that only other stores support.
fn refused<'a>(
    _: &'a Supervision<'a>,
    entry: ResolvedEntry<'_>,
) -> Result<Box<dyn Fault + 'a>, String> {
    let kind = entry.planned.kind;
    check_step(entry.planned, None)?;
    Err(format!("this store does not support `{kind}`"))
}

/// Supervises a run of a store that has an operator.
#[derive(Clone, Copy)]
pub struct Supervision<'a> {
    /// Runs the steps on the store.
    pub operator: &'a dyn Operator,
    /// Provides the allowed outcomes of steps.
    pub rollout: &'a Rollout,
    /// Identifies the release that a node is running.
    pub releases: &'a dyn Releases,
    /// Receives a notification when a step moves the leader of a group.
    pub keeper: &'a LeaderKeeper,
    /// Receives a notification when a fault kills a node.
    pub rotations: &'a Rotations,
}

impl<'a> Supervision<'a> {
    fn groups(&self) -> Result<&'a dyn RaftGroups, &'static str> {
        self.operator
            .groups()
            .ok_or("this store does not support multiple Raft groups")
    }
}

impl Supervision<'_> {
    pub(crate) fn at<'a>(&'a self, run: &'a Context<'a>) -> StepContext<'a> {
        StepContext {
            run,
            operator: self.operator,
            rollout: self.rollout,
            releases: self.releases,
        }
    }
}

/// The run that a step acts on, with the store's operator, rules and releases.
#[derive(Clone, Copy)]
pub(crate) struct StepContext<'a> {
    /// The context that all faults receive.
    pub(crate) run: &'a Context<'a>,
    pub(crate) operator: &'a dyn Operator,
    pub(crate) rollout: &'a Rollout,
    pub(crate) releases: &'a dyn Releases,
}

impl StepContext<'_> {
    /// Returns a node's release and flags for the model. A run has no model if the rollout rules do not cover one of
    /// its releases, and any value will do then.
    fn setup(&self, node: &NodeSpec) -> Result<Setup, String> {
        match self.operator.setup(node) {
            Err(_) if !self.rollout.is_modelled() => Ok(Setup::bare(Release::DEFAULT)),
            setup => setup,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_step_is_described() {
        for kind in CATALOGUE.steps {
            let texts = [kind.does, kind.needs, kind.proves];
            assert!(kind.step && texts.iter().all(|text| text.len() > 10));
        }
        let calls: Vec<_> = CATALOGUE.calls.iter().map(|call| call.name).collect();
        assert_eq!(calls, Call::ALL.map(Call::as_str));
    }

    #[test]
    fn unknown_fault_error_lists_all_names() {
        let error = CATALOGUE.family("kil").unwrap_err().to_string();
        let names = CATALOGUE.names().join(", ");
        let expected = format!("unknown fault `kil`; expected one of {names}");
        assert_eq!(error, expected);
        assert!(
            names.starts_with("kill, pause,")
                && names.ends_with("save, rotate-kek, destroy-kek, rotate-key, task, crash-points")
        );
    }
}
