//! Maintenance of a store that a file describes: its keys are turned, its members changed, and the tasks of its file
//! carried out. The rules of the rollout are about other stores; here a node has to serve after each step.

mod last_words;
mod member;
mod rotate_key;
mod task;

use async_trait::async_trait;
use keyquake_cluster::NodeSpec;
use keyquake_nemesis::{Context, Fault, InFlight, PlannedFault, Supervisor};

use crate::request::Member;
use crate::rollout::Rollout;

pub use last_words::{last_words, last_words_in, log_until};
pub use member::MemberRequests;
pub use rotate_key::ROTATE_KEY;
pub use task::TASK;

/// Maintenance of a store that a file describes.
#[async_trait]
pub trait Maintenance: Send + Sync {
    /// Whether the store has keys that can be turned.
    fn has_keys(&self) -> bool;

    /// The spec with which a node starts on the next key, and keeps the present one to read old data.
    fn with_next_key(&self, node: &NodeSpec) -> Result<NodeSpec, String>;

    /// The tasks of the store's file, such as `compact`.
    fn tasks(&self) -> Vec<&str>;

    /// Carries out a task on a node; gives its answer.
    async fn perform(&self, task: &str, node: &NodeSpec) -> Result<String, String>;

    /// The changes of members; `None` for a store without them.
    fn membership(&self) -> Option<&dyn MemberRequests> {
        None
    }
}

/// Carries out the steps of such a store.
pub struct Maintained<'a> {
    /// Knows how the store's file says that it is done.
    pub maintenance: &'a dyn Maintenance,
    /// Knows the members.
    pub rollout: &'a Rollout,
}

#[async_trait]
impl Supervisor for Maintained<'_> {
    fn is_member(&self, node: u16) -> bool {
        !self.rollout.is_outside(node)
    }

    async fn exit_reason(&self, context: &Context<'_>, node: u16) -> Option<String> {
        last_words::of_node(context, node).await
    }

    fn step(
        &self,
        planned: &PlannedFault,
        nodes: Vec<u16>,
        _: Option<&InFlight>,
    ) -> Result<Box<dyn Fault + '_>, String> {
        check_step(planned, Some(self.maintenance))?;
        match planned.kind {
            kind if kind == &TASK => task::make(self.maintenance, planned, nodes),
            _ if Member::of(planned).is_some() => {
                member::make(self.maintenance.membership(), self.rollout, planned, &nodes)
            }
            _ => rotate_key::make(self.maintenance, nodes),
        }
    }
}

/// Refuses a step that a store does not have. `maintenance` is that of a store that a file describes; others have an
/// [`Operator`](crate::Operator).
pub fn check_step(
    step: &PlannedFault,
    maintenance: Option<&dyn Maintenance>,
) -> Result<(), String> {
    let kind = step.kind;
    let is_maintenance = [&ROTATE_KEY, &TASK].contains(&kind);
    match maintenance {
        _ if !kind.step => Ok(()),
        None if is_maintenance => Err(format!(
            "`{kind}` is a step for stores that a file describes; on this store `admin` changes keys"
        )),
        None => Ok(()),
        Some(maintenance) if Member::of(step).is_some() => {
            member::check(step, maintenance.membership())
        }
        Some(maintenance) if kind == &TASK => task::check(step, &maintenance.tasks()),
        Some(maintenance) if is_maintenance => rotate_key::check(maintenance),
        Some(_) => Err(format!(
            "this store has no `{kind}`: the steps of a store that a file describes are `{ROTATE_KEY}`, `{TASK}` and \
             `member`"
        )),
    }
}
