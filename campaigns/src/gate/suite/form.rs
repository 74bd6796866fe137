//! The forms of a plan: its template, with some of the declared steps applied.

use std::collections::BTreeSet;

use keyquake_systems::StoreFacts;
use serde::{Deserialize, Serialize};
use toml::Table;

use super::requirement::StoreRequirement;
use super::template::{Template, WeakerStep};

/// The application of a step.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Weakening {
    pub step: String,
    /// The label of the only workload that the step is applied to.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub workload: Option<String>,
}

/// The strongest form is empty.
pub type PlanForm = BTreeSet<Weakening>;

impl Template {
    /// Returns the steps that a form applies to the entire plan, or to the workload with this label.
    pub(super) fn steps_of(&self, form: &PlanForm, workload: Option<&str>) -> Vec<&WeakerStep> {
        let is_applied = |step: &&WeakerStep| {
            form.iter().any(|one| {
                one.step == step.name
                    && (one.workload.is_none() || one.workload.as_deref() == workload)
            })
        };
        self.weaker.iter().filter(is_applied).collect()
    }
}

/// Returns the workloads or faults whose conditions hold, without those conditions.
pub(super) fn select(
    entries: &[Table],
    form: &PlanForm,
    store: &StoreFacts,
) -> anyhow::Result<Vec<Table>> {
    let mut selected = Vec::new();
    for mut entry in entries.iter().cloned() {
        let [unless, only] = ["unless", "only"].map(|key| {
            let step = entry.remove(key)?;
            Some(form.iter().any(|one| step.as_str() == Some(&one.step)))
        });
        let needs: Option<StoreRequirement> = entry
            .remove("needs")
            .map(toml::Value::try_into)
            .transpose()?;
        if unless != Some(true)
            && only != Some(false)
            && needs.is_none_or(|fact| fact.is_met(store))
        {
            selected.push(entry);
        }
    }
    Ok(selected)
}
