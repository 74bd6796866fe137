//! `keyquake heal`: cleans up after runs that were killed.

use anyhow::anyhow;

use crate::cli::HealArgs;
use crate::exit::{Done, Failure};

/// Cleans up whatever dead runs left behind, and prints each action.
pub fn heal(args: HealArgs) -> Result<Done, Failure> {
    let report = keyquake_runner::heal(&args.results.root)?;
    if args.json {
        println!("{}", serde_json::to_string_pretty(&report)?);
    } else {
        print!("{report}");
    }
    if !report.is_clean() {
        return Err(Failure::Suite(anyhow!(
            "the cleanup is incomplete; the journals were kept, so fix the errors above and try again"
        )));
    }
    Ok(Done::Fine)
}
