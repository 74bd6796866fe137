//! The `task` step: runs a task from the store file, such as a compaction, on nodes. It is not undone.

use async_trait::async_trait;
use keyquake_nemesis::{Context, Fault, FaultKind, Field, InFlight, PlannedFault};
use toml::Table;

use super::Maintenance;
use super::interruption::{self, Failure};

pub static TASK: FaultKind = FaultKind {
    name: "task",
    does: "runs the task `name` from the store file, such as a compaction, on one node at a time",
    needs: "must be scheduled in a plan; the store file must define the task",
    proves: "each node responds to the task's request, unless a fault affects that node, the leader or a majority",
    holds_nodes: false,
    fields: &[Field::of::<String>("name")],
    describe: |details| name(details).map(str::to_owned),
    call: |details, _| name(details).ok(),
    ..FaultKind::STEP
};

fn name(details: &Table) -> Result<&str, String> {
    let name = details.get("name").and_then(|name| name.as_str());
    name.filter(|name| !name.is_empty()).ok_or_else(|| {
        "missing field `name`: the name of a task that the store file defines".to_owned()
    })
}

/// Rejects a task that the store file does not define.
pub(super) fn check(step: &PlannedFault, known: &[&str]) -> Result<(), String> {
    let name = name(&step.details)?;
    match known {
        known if known.contains(&name) => Ok(()),
        [] => Err("the store file has no [tasks] section".to_owned()),
        known => {
            let known = known.join(", ");
            Err(format!(
                "the store file has no task `{name}`; available tasks: {known}"
            ))
        }
    }
}

struct Task<'a> {
    maintenance: &'a dyn Maintenance,
    name: String,
    nodes: Vec<u16>,
    flight: InFlight,
    /// Whether a fault interrupted the task on any node.
    is_interrupted: bool,
}

pub(super) fn make<'a>(
    maintenance: &'a dyn Maintenance,
    planned: &PlannedFault,
    nodes: Vec<u16>,
    flight: Option<&InFlight>,
) -> Result<Box<dyn Fault + 'a>, String> {
    Ok(Box::new(Task {
        maintenance,
        name: name(&planned.details)?.to_owned(),
        nodes,
        flight: flight.cloned().unwrap_or_default(),
        is_interrupted: false,
    }))
}

#[async_trait]
impl Fault for Task<'_> {
    fn nodes(&self) -> Vec<u16> {
        self.nodes.clone()
    }

    async fn apply(&mut self, context: &Context<'_>) -> Result<String, String> {
        let mut seen = Vec::new();
        for &node in &self.nodes {
            let (id, task) = (context.cluster.id(node), &self.name);
            let spec = context
                .cluster
                .spec(node)
                .await
                .map_err(|error| error.to_string())?;
            let request = self.maintenance.perform(task, &spec, &self.flight);
            let result = interruption::watch(context, node, request).await;
            // A cancelled request never marks itself as completed, so do it here.
            self.flight.mark_completed();
            match result {
                Ok(response) => seen.push(format!("{id} responded to `{task}`: {response}")),
                Err(Failure { error, faults }) => {
                    let faults =
                        faults.ok_or_else(|| format!("`{task}` failed on {id}: {error}"))?;
                    seen.push(format!(
                        "`{task}` on {id} was interrupted by {faults}: {error}"
                    ));
                    self.is_interrupted = true;
                }
            }
        }
        Ok(seen.join("; "))
    }

    async fn check(&mut self, _: &Context<'_>) -> Result<String, String> {
        let result = if self.is_interrupted {
            "the task may not have completed"
        } else {
            "the task completed"
        };
        Ok(result.to_owned())
    }

    async fn heal(&mut self, _: &Context<'_>) -> Result<String, String> {
        Ok("nothing to undo".to_owned())
    }
}
