//! `keyquake heal`: undo what dead runs left behind.

use anyhow::anyhow;

use crate::cli::HealArgs;
use crate::exit::{Done, Failure};

/// Undoes and says what was undone.
pub fn heal(args: HealArgs) -> Result<Done, Failure> {
    let report = keyquake_runner::heal(&args.results.root)?;
    if args.json {
        println!("{}", serde_json::to_string_pretty(&report)?);
    } else {
        print!("{report}");
    }
    if !report.is_clean() {
        return Err(Failure::Suite(anyhow!(
            "not everything could be undone; the journals stay, so try again once what is named above is mended"
        )));
    }
    Ok(Done::Fine)
}
