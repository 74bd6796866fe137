//! Builds a short title for a trial from its faults.

use crate::Features;

/// Returns a title such as `kill, partition-one, operator` from the features of a plan.
pub fn title(features: &Features) -> String {
    let mut parts: Vec<&str> = features.faults().collect();
    if features.has_steps() {
        parts.push("operator");
    }
    match parts.as_slice() {
        [] => "no faults".to_owned(),
        parts => parts.join(", "),
    }
}
