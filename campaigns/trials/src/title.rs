//! A trial in a few words, by what disturbs its cluster.

use crate::Features;

/// `kill, partition-one, operator`, from the features of a plan.
pub fn title(features: &Features) -> String {
    let faults = features.iter();
    let faults = faults.filter_map(|feature| feature.strip_prefix("fault "));
    let mut words: Vec<&str> = faults.collect();
    if features.iter().any(|feature| feature.starts_with("step ")) {
        words.push("operator");
    }
    match words.as_slice() {
        [] => "no faults".to_owned(),
        words => words.join(", "),
    }
}
