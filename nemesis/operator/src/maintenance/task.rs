//! `task`: a task of the store's file, such as a compaction, carried out on nodes. A step: it is not undone.

use async_trait::async_trait;
use keyquake_nemesis::{Context, Fault, FaultKind, Field, PlannedFault};
use toml::Table;

use super::Maintenance;

pub static TASK: FaultKind = FaultKind {
    name: "task",
    does: "carries out a task of the store's file (`name`) on nodes, one after another, such as a compaction",
    needs: "a plan that names it, and a store with such a task in the file that describes it",
    proves: "the answer of each node",
    holds_nodes: false,
    fields: &[Field::of::<String>("name")],
    describe: |details| name(details).map(str::to_owned),
    ..FaultKind::STEP
};

fn name(details: &Table) -> Result<&str, String> {
    let name = details.get("name").and_then(|name| name.as_str());
    name.filter(|name| !name.is_empty()).ok_or_else(|| {
        "missing field `name`: the task of the store's file that `task` carries out".to_owned()
    })
}

/// Refuses a task that is not in the store's file.
pub(super) fn check(step: &PlannedFault, known: &[&str]) -> Result<(), String> {
    let name = name(&step.details)?;
    match known {
        known if known.contains(&name) => Ok(()),
        [] => Err("the file that describes this store has no [tasks]".to_owned()),
        known => {
            let known = known.join(", ");
            Err(format!(
                "the store's file has no task `{name}`; there are {known}"
            ))
        }
    }
}

struct Task<'a> {
    maintenance: &'a dyn Maintenance,
    name: String,
    nodes: Vec<u16>,
}

pub(super) fn make<'a>(
    maintenance: &'a dyn Maintenance,
    planned: &PlannedFault,
    nodes: Vec<u16>,
) -> Result<Box<dyn Fault + 'a>, String> {
    Ok(Box::new(Task {
        maintenance,
        name: name(&planned.details)?.to_owned(),
        nodes,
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
            let spec = context.cluster.spec(node).await;
            let spec = spec.map_err(|error| error.to_string())?;
            let answer = self.maintenance.perform(task, &spec).await;
            let answer = answer.map_err(|error| format!("`{task}` failed on {id}: {error}"))?;
            seen.push(format!("{id} answered `{task}`: {answer}"));
        }
        Ok(seen.join("; "))
    }

    async fn check(&mut self, _: &Context<'_>) -> Result<String, String> {
        Ok("it is done".to_owned())
    }

    async fn heal(&mut self, _: &Context<'_>) -> Result<String, String> {
        Ok("nothing to undo".to_owned())
    }
}
