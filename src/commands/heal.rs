//! `keyquake heal`: cleans up after runs that were killed.

use anyhow::anyhow;

use crate::cli::HealArgs;
use crate::exit::{Done, Failure};

/// Cleans up the resources that killed runs left behind, and prints each action.
pub fn heal(args: HealArgs) -> Result<Done, Failure> {
    let mut report = keyquake_trials::work_dir::heal(&args.results.root)?;
    report.dead.extend(keyquake_runner::heal_engine());
    if args.json {
        println!("{}", serde_json::to_string_pretty(&report)?);
    } else {
        print!("{report}");
    }
    if !report.is_clean() {
        return Err(Failure::Suite(anyhow!(
            "the cleanup is incomplete; the remaining resources are still recorded, so fix the errors above and run \
             `keyquake heal` again"
        )));
    }
    Ok(Done::Fine)
}
