//! Operator steps for a store defined by a store file: upgrades, key rotation, membership changes, and the tasks in the
//! file. The rollout rules do not apply to these stores. Instead, every node must serve requests after every step.

mod crash_points;
mod crash_sweep;
mod exit_log;
mod first_start;
mod interruption;
mod key_change;
mod key_life;
mod member;
mod restart;
mod rotate;
mod start;
mod task;
pub(crate) mod transfer;
mod wrong_key;

use async_trait::async_trait;
use keyquake_cluster::NodeSpec;
use keyquake_nemesis::{Context, Fault, InFlight, PlannedFault, Supervisor};
use keyquake_rollout::{KekFile, MemberChange};

use self::restart::Change;
use crate::operator::Releases;
use crate::request::{Member, Roll};
use crate::rollout::Rollout;

pub use crash_points::CRASH_POINTS;
pub use exit_log::{exit_line, find_exit_line, is_go_segfault, log_until};
pub use first_start::FirstStart;
pub use key_life::{KeyRequests, KeyStep};
pub use member::MemberRequests;
pub use rotate::ROTATE_KEY;
pub use task::TASK;

/// The maintenance operations of a store defined by a store file.
#[async_trait]
pub trait Maintenance: Send + Sync {
    /// Checks whether the store has keys that can be rotated.
    fn has_keys(&self) -> bool;

    /// Checks whether a request rotates the key. Otherwise, the nodes are restarted with their next key.
    fn rotates_online(&self) -> bool {
        false
    }

    /// Sends the request that rotates the key, and returns the response.
    async fn rotate(&self, _node: &NodeSpec, _flight: &InFlight) -> Result<String, String> {
        Err("this store cannot rotate its key online".to_owned())
    }

    /// Checks whether the store reports the version of its active key.
    fn has_active_key(&self) -> bool {
        false
    }

    /// Queries a node once for the version of its active key.
    async fn active_key(&self, _node: &NodeSpec) -> Result<u32, String> {
        Err("this store does not report its key version".to_owned())
    }

    /// Returns the spec for starting a node with the next key. The node keeps the current key so that it can read old
    /// data.
    fn with_next_key(&self, node: &NodeSpec) -> Result<NodeSpec, String>;

    /// Returns the spec for starting a node with the binary or image of this release.
    fn with_release(&self, node: &NodeSpec, release: &str) -> Result<NodeSpec, String>;

    /// Returns the names of the tasks in the store file, such as `compact`.
    fn tasks(&self) -> Vec<&str>;

    /// Runs a task on a node and returns the response. `flight` is marked as in flight only during the task's own
    /// request or command, not during any lookup that precedes it.
    async fn perform(
        &self,
        task: &str,
        node: &NodeSpec,
        flight: &InFlight,
    ) -> Result<String, String>;

    /// Checks whether the store can transfer leadership to a given node.
    fn has_transfer(&self) -> bool {
        false
    }

    /// Sends one request to transfer leadership to `node`.
    async fn transfer(&self, _node: &NodeSpec, _leader: &NodeSpec) -> Result<(), String> {
        Err("this store cannot transfer leadership".to_owned())
    }

    /// Returns the membership requests, or `None` if the store does not support membership changes.
    fn membership(&self) -> Option<&dyn MemberRequests> {
        None
    }

    /// Returns the operations on keys, or `None` if the store does not encrypt.
    fn keys(&self) -> Option<&dyn KeyRequests> {
        None
    }
}

fn keys_of(store: &dyn Maintenance) -> Result<&dyn KeyRequests, String> {
    store
        .keys()
        .ok_or_else(|| "the store file has no [encryption] section".to_owned())
}

/// The supervisor that runs the steps of a store defined by a store file.
pub struct Maintained<'a> {
    /// The operations that the store file defines.
    pub maintenance: &'a dyn Maintenance,
    /// Tracks the membership.
    pub rollout: &'a Rollout,
    /// Identifies the release that a node is running.
    pub releases: &'a dyn Releases,
    /// The result of the crashes before the workloads, if the plan has them.
    pub first_start: Option<&'a FirstStart>,
}

#[async_trait]
impl Supervisor for Maintained<'_> {
    fn is_member(&self, node: u16) -> bool {
        !self.rollout.is_outside(node)
    }

    async fn exit_reason(&self, context: &Context<'_>, node: u16) -> Option<String> {
        exit_log::of_node(context, node).await
    }

    fn step(
        &self,
        planned: &PlannedFault,
        nodes: Vec<u16>,
        flight: Option<&InFlight>,
    ) -> Result<Box<dyn Fault + '_>, String> {
        check_step(planned, Some(&SupportedSteps::of(self.maintenance)))?;
        if let Some(step) = KeyStep::of(planned) {
            let keys = keys_of(self.maintenance)?;
            return Ok(match step {
                KeyStep::Enable => restart::make(self, Change::FirstKey, nodes),
                KeyStep::DropOldKey => restart::make(self, Change::WithoutOldKey, nodes),
                KeyStep::WrongKey => wrong_key::make(keys, self.rollout, KekFile::Foreign, nodes),
                KeyStep::NoKey => wrong_key::make(keys, self.rollout, KekFile::Absent, nodes),
                _ => crash_points::make(self, keys, step, &nodes)?,
            });
        }
        match planned.kind {
            kind if kind == &TASK => task::make(self.maintenance, planned, nodes, flight),
            kind if kind.name == transfer::NAME => transfer::make(self.maintenance, &nodes),
            _ if Member::of(planned).is_some() => {
                member::make(self.maintenance, self.rollout, planned, &nodes)
            }
            _ if Roll::of(planned).is_some() => {
                let change = Change::Release(restart::rolled_release(planned)?);
                Ok(restart::make(self, change, nodes))
            }
            _ if self.maintenance.rotates_online() => {
                Ok(rotate::make(self.maintenance, nodes, flight))
            }
            _ => Ok(restart::make(self, Change::NextKey, nodes)),
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyRotation {
    /// A request rotates the key.
    Online,
    /// Each node restarts with its next key.
    Rolling,
}

impl KeyRotation {
    /// What a store file must have for a rotation.
    pub const NEEDS: &str = "`rotate`, or {previous-key} in `text`, in [encryption]";
}

/// The steps that a store file defines.
#[derive(Clone, Debug)]
pub struct SupportedSteps {
    pub rotation: Option<KeyRotation>,
    pub tasks: Vec<String>,
    pub has_transfer: bool,
    /// The membership changes that have their own request.
    pub member_changes: Vec<MemberChange>,
    pub key_steps: Vec<KeyStep>,
}

impl SupportedSteps {
    pub fn of(store: &dyn Maintenance) -> SupportedSteps {
        let has = |change: &MemberChange| {
            store
                .membership()
                .is_some_and(|members| members.has(*change))
        };
        let rotation = if store.rotates_online() {
            KeyRotation::Online
        } else {
            KeyRotation::Rolling
        };
        SupportedSteps {
            rotation: store.has_keys().then_some(rotation),
            tasks: store.tasks().into_iter().map(str::to_owned).collect(),
            has_transfer: store.has_transfer(),
            member_changes: MemberChange::ALL.into_iter().filter(has).collect(),
            key_steps: (KeyStep::ALL.into_iter())
                .filter(|step| store.keys().is_some_and(|keys| keys.has(*step)))
                .collect(),
        }
    }

    /// Checks whether voters can be both added and removed.
    pub fn changes_voters(&self) -> bool {
        [MemberChange::AddVoter, MemberChange::Remove]
            .iter()
            .all(|change| self.member_changes.contains(change))
    }
}

/// Rejects a step that the store does not support. `maintenance` is set for a store defined by a store file. Other
/// stores have an [`Operator`](crate::Operator) instead.
pub fn check_step(step: &PlannedFault, maintenance: Option<&SupportedSteps>) -> Result<(), String> {
    let kind = step.kind;
    let is_maintenance = [&ROTATE_KEY, &TASK].contains(&kind);
    match maintenance {
        _ if !kind.step => Ok(()),
        None if kind == &CRASH_POINTS => Err(format!(
            "the step `{kind}` needs a store file; for this store, use the command `keyquake crash-points`"
        )),
        None if is_maintenance => Err(format!(
            "`{kind}` is only supported by stores defined by a store file; use `admin` to rotate this store's keys"
        )),
        None => Ok(()),
        Some(maintenance) if let Some(own) = KeyStep::of(step) => {
            own.check(step, &maintenance.key_steps)
        }
        Some(maintenance) if Member::of(step).is_some() => {
            member::check(step, &maintenance.member_changes)
        }
        Some(maintenance) if kind == &TASK => task::check(
            step,
            &Vec::from_iter(maintenance.tasks.iter().map(String::as_str)),
        ),
        Some(maintenance) if kind.name == transfer::NAME => {
            transfer::check(step, maintenance.has_transfer)
        }
        Some(maintenance) if is_maintenance => rotate::check(step, maintenance.rotation),
        Some(_) if Roll::of(step).is_some() => restart::rolled_release(step).map(drop),
        Some(_) => Err(format!(
            "this store does not support `{kind}`; a store defined by a store file supports `roll`, \
             `{ROTATE_KEY}`, `{TASK}`, `{CRASH_POINTS}`, `transfer` and `member`"
        )),
    }
}
