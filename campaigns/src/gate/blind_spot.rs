//! Something that the store has, and that a gate did not test.

use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BlindSpot {
    pub plan: String,
    pub what: String,
    /// The affected workloads, unless the blind spot concerns the entire plan.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub workloads: Vec<String>,
    /// The ID of the old finding that causes the blind spot.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub finding: Option<String>,
    pub reason: String,
}

impl BlindSpot {
    pub fn new(plan: &str, what: &str, reason: &str) -> BlindSpot {
        BlindSpot {
            plan: plan.to_owned(),
            what: what.to_owned(),
            workloads: Vec::new(),
            finding: None,
            reason: reason.to_owned(),
        }
    }

    /// Creates the blind spot of a finding. `owner` starts the reason, as in "both builds have".
    pub fn of_finding(
        plan: &str,
        what: &str,
        owner: &str,
        (id, title): (String, String),
    ) -> BlindSpot {
        let reason = format!("{owner} {id}: {title}");
        BlindSpot {
            finding: Some(id),
            ..BlindSpot::new(plan, what, &reason)
        }
    }

    pub fn subject(&self) -> String {
        if self.workloads.is_empty() {
            self.what.clone()
        } else {
            format!("{} ({})", self.what, self.workloads.join(", "))
        }
    }
}
