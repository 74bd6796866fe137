//! Prints what the user must know before a plan runs.

use std::collections::BTreeSet;
use std::sync::{Mutex, PoisonError};

use keyquake_plan::Plan;
use keyquake_systems::ignored_variables;

/// Prints the variables that the nodes of a plan do not inherit. A command can run many plans, so each
/// notice is printed only once per process.
pub fn print(plan: &Plan) {
    let ignored = ignored_variables(plan.cluster.system);
    if !ignored.is_empty() && plan.cluster.runtime.is_process() {
        print_once(format!(
            "warning: nodes do not inherit {}; to configure the store, use `env` in a store file, or pass a wrapper \
             script to --binary",
            ignored.join(", ")
        ));
    }
}

fn print_once(text: String) {
    static PRINTED: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());
    let mut printed = PRINTED.lock().unwrap_or_else(PoisonError::into_inner);
    if !printed.contains(&text) {
        eprintln!("{text}");
        printed.insert(text);
    }
}
